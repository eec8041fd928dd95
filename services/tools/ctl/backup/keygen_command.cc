// The `backup keygen` command, which does not connect to a server.
#include <CLI/CLI.hpp>
#include <filesystem>
#include <iostream>
#include <memory>
#include <string>

#include "common/base/status_macros.h"
#include "services/storage/env.h"
#include "services/tools/archive/keys.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

// Never replaces a file, because that could destroy the only key of existing backups.
absl::Status WriteKeyFile(const std::string& path, const archive::Identity& identity) {
  storage::Env* const env = storage::Env::Posix();
  ASSIGN_OR_RETURN(const auto file, env->CreateZeroed(path, 0));
  RETURN_IF_ERROR(file->WriteAt(0, identity.ToFile()));
  RETURN_IF_ERROR(file->Sync());
  return env->SyncDir(std::filesystem::path(path).parent_path() / ".");
}

ExitCode GenerateKey(const Session& session, const std::string& path) {
  const archive::Identity identity = archive::Identity::Generate();
  if (const absl::Status status = WriteKeyFile(path, identity); !status.ok()) {
    return Session::Fail(status);
  }
  if (!session.json()) {
    std::cerr << "Saved the secret key in " << path
              << ". Keep a copy outside the cluster. The public key is:\n";
  }
  const std::string recipient = identity.recipient().ToString();
  ResultPrinter(session.json()).Add({{"path", path}, {"recipient", recipient}}, recipient + "\n");
  return kOk;
}

}  // namespace

void AddKeygenCommand(CLI::App& backup, Action& action) {
  const auto path = std::make_shared<std::string>();
  auto* command = backup.add_subcommand(
      "keygen", "Creates a key file for --identity, and prints its public key for --recipient");
  command->add_option("file", *path, "File for the secret key; must not exist")
      ->type_name("FILE")
      ->required();
  SetAction(command, action,
            [path](const Session& session) { return GenerateKey(session, *path); });
}

}  // namespace synod::ctl
