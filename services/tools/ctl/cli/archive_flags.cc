#include "services/tools/ctl/cli/archive_flags.h"

#include <CLI/CLI.hpp>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/config/user_file.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/ctl/cli/flag_types.h"

namespace synod::ctl {

void AddRecipientFlag(CLI::App& command, std::vector<archive::Recipient>& recipients) {
  const auto parse = [&recipients](const std::string& text) -> std::string {
    const auto recipient = archive::Recipient::Parse(text);
    if (!recipient.ok()) return std::string(recipient.status().message());
    if (recipients.size() == archive::kMaxRecipients) {
      return absl::StrCat("at most ", archive::kMaxRecipients, " recipients are allowed");
    }
    recipients.push_back(*recipient);
    return "";
  };
  command.add_option("--recipient")
      ->description("Encrypt for this public key from 'backup keygen' (may be repeated)")
      ->type_name("KEY")
      ->take_all()
      ->check(parse);
}

std::string ReadIdentityFile(const std::string& path, std::vector<archive::Identity>& identities) {
  if (archive::Identity::ParseFile(path).ok()) return "expected the key's file, not the key";
  const absl::StatusOr<std::string> text = ReadUserTextFile(path);
  if (!text.ok()) return absl::StrCat(path, " ", text.status().message());
  const auto parsed = archive::Identity::ParseFile(*text);
  if (!parsed.ok()) return absl::StrCat(path, ": ", parsed.status().message());
  identities.insert(identities.end(), parsed->begin(), parsed->end());
  return "";
}

void AddIdentityFlag(CLI::App& command, std::vector<archive::Identity>& identities) {
  const auto parse = [&identities](const std::string& path) -> std::string {
    return ReadIdentityFile(path, identities);
  };
  command.add_option("--identity")
      ->description("Decrypt with this key file from 'backup keygen' (may be repeated)")
      ->type_name("FILE")
      ->take_all()
      ->check(parse);
}

void AddTargetFlags(CLI::App& command, archive::RestoreOptions& options) {
  auto* revision =
      command.add_option("--rev", options.revision, "Archived revision (default: the newest)")
          ->check(CLI::Range(int64_t{1}, int64_t{1} << 60).description(""));
  AddTimeFlag(command, "--time", options.time,
              "Archived time, such as '10m ago', 14:05 or 2026-03-01T14:05:00Z")
      ->excludes(revision);
}

void AddS3Flags(CLI::App& command, archive::S3Options& options) {
  command
      .add_option("--s3-endpoint", options.endpoint,
                  "S3-compatible server (default: $AWS_ENDPOINT_URL, or Amazon S3). Credentials "
                  "are found as by the AWS CLI")
      ->type_name("URL");
  command
      .add_option("--s3-region", options.region,
                  "Region of the bucket (default: $AWS_REGION, or us-east-1)")
      ->type_name("NAME");
  command
      .add_option("--s3-cacert", options.ca_file,
                  "CA bundle (PEM) of the S3 server (default: $AWS_CA_BUNDLE, or the system's CAs)")
      ->type_name("FILE");
  command.add_flag("--s3-virtual-host", options.virtual_host,
                   "Put the bucket into the endpoint's host name instead of its path");
  command
      .add_option("--s3-sse", options.sse,
                  "Server-side encryption of new objects: AES256, aws:kms or aws:kms:dsse")
      ->type_name("NAME")
      ->check(CLI::IsMember({"AES256", "aws:kms", "aws:kms:dsse"}).description(""));
  command
      .add_option("--s3-sse-kms-key-id", options.sse_kms_key_id,
                  "KMS key for that encryption; implies --s3-sse=aws:kms")
      ->type_name("ID");
}

}  // namespace synod::ctl
