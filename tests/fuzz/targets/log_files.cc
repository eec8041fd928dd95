// Fuzzes the metadata files in a node's data directory: the log's identity file, the manifest that
// stores the Paxos promises, and the state-control file, which identifies the active state
// directory. Any file that parses must round-trip.
#include "services/storage/log/log_files.h"

#include <xxhash.h>

#include <array>

#include "common/base/check.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/manifest.h"
#include "services/storage/sealed.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/fuzz/target.h"
#include "tests/support/disk/fault_env.h"

namespace synod::fuzz {
namespace log_files {

using storage::FaultEnv;
using storage::Manifest;

constexpr char kDir[] = "log";
const storage::LogIdentity kIdentity{ClusterId(1), NodeId(2)};

void WriteFile(FaultEnv& env, const std::string& path, absl::string_view bytes) {
  SYNOD_CHECK(env.CreateZeroed(path, bytes.size()).ok());
  env.Contents(path) = std::string(bytes);
}

void ReadIdentity(absl::string_view bytes) {
  FaultEnv env;
  WriteFile(env, storage::IdentityPath(kDir), bytes);
  const auto identity = storage::ReadIdentity(&env, kDir);
  if (!identity.ok()) return;
  SYNOD_CHECK(storage::WriteIdentity(&env, kDir, *identity).ok());
  SYNOD_CHECK(storage::CheckIdentity(&env, kDir, *identity).ok());
}

// Writes `body` with a valid checksum as the first of the two manifest copies, and then opens the
// manifest. See docs/internals/storage.md for the format.
void ReadManifest(absl::string_view body) {
  const std::array<uint64_t, 3> checksum_seed_input = {kIdentity.cluster.value(),
                                                       kIdentity.node.value(), 0};
  FaultEnv env;
  WriteFile(env, storage::ManifestPath(kDir, 'a'),
            storage::Seal("SYNODMN3", body,
                          XXH3_64bits(checksum_seed_input.data(), sizeof checksum_seed_input)));
  const auto manifest = Manifest::Open(&env, kDir, kIdentity);
  if (!manifest.ok()) return;
  const auto reopened = Manifest::Open(&env, kDir, kIdentity);
  SYNOD_CHECK(reopened.ok()) << reopened.status();
  SYNOD_CHECK((*reopened)->state() == (*manifest)->state());
}

void ReadStateControl(absl::string_view body) {
  FaultEnv env;
  WriteFile(env, "root/state-control", storage::Seal("SYNDTAT2", body));
  const auto directories = storage::StateDirectories::Open(&env, "root");
  if (!directories.ok()) return;
  SYNOD_CHECK((*directories)->active_dir() != (*directories)->incoming_dir());
  SYNOD_CHECK((*directories)->Discard().ok());
}

void Run(absl::string_view input) {
  ReadIdentity(input);
  ReadManifest(input);
  ReadStateControl(input);
}

// Returns the body of `file`, without the magic string, length and checksum that Seal() adds.
std::string UnsealBody(const std::string& file, absl::string_view magic, uint64_t checksum_seed) {
  return std::string(storage::Unseal("seed", magic, file, checksum_seed).value());
}

std::vector<std::string> Seeds() {
  FaultEnv env;
  SYNOD_CHECK(storage::WriteIdentity(&env, kDir, kIdentity).ok());
  SYNOD_CHECK(Manifest::Create(&env, kDir, kIdentity, /*incarnation=*/7).ok());
  auto manifest = Manifest::Open(&env, kDir, kIdentity).value();
  storage::ManifestState state = manifest->state();
  state.segments = {{1, 1}, {2, 40}};
  state.lost_batches.Add({3, 5});
  state.acceptor.promised = {4, NodeId(2)};
  state.acceptor.incarnations[NodeId(1)] = 9;
  SYNOD_CHECK(manifest->Store(state).ok());
  const std::array<uint64_t, 3> checksum_seed_input = {kIdentity.cluster.value(),
                                                       kIdentity.node.value(), 0};
  auto directories = storage::StateDirectories::Open(&env, "root").value();
  SYNOD_CHECK(directories->BeginDownload({ClusterId(1), Slot(2), {{"file", 3, 4}}}).ok());
  return {
      env.Contents(storage::IdentityPath(kDir)),
      UnsealBody(env.Contents(storage::ManifestPath(kDir, 'a')), "SYNODMN3",
                 XXH3_64bits(checksum_seed_input.data(), sizeof checksum_seed_input)),
      UnsealBody(env.Contents("root/state-control"), "SYNDTAT2", 0),
  };
}

}  // namespace log_files

const Target kLogFiles{"log_files", log_files::Run, log_files::Seeds};

}  // namespace synod::fuzz
