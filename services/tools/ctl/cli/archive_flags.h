// The flags for encryption and object storage that several commands share. The parser stores the
// values in the given objects, which must outlive it. An invalid key is a usage error.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_ARCHIVE_FLAGS_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_ARCHIVE_FLAGS_H_

#include <vector>

#include "services/tools/archive/keys.h"
#include "services/tools/archive/object_store.h"
#include "services/tools/archive/restore.h"

namespace CLI {
class App;
}

namespace synod::ctl {

// Adds --recipient=KEY, which may be repeated.
void AddRecipientFlag(CLI::App& command, std::vector<archive::Recipient>& recipients);

// Adds --identity=FILE, which may be repeated.
void AddIdentityFlag(CLI::App& command, std::vector<archive::Identity>& identities);

// Appends the keys in a file of `backup keygen`. Returns an error message, or an empty string.
std::string ReadIdentityFile(const std::string& path, std::vector<archive::Identity>& identities);

// Adds --rev and --time, which select a state in an archive.
void AddTargetFlags(CLI::App& command, archive::RestoreOptions& options);

// Adds the flags that begin with --s3-.
void AddS3Flags(CLI::App& command, archive::S3Options& options);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_ARCHIVE_FLAGS_H_
