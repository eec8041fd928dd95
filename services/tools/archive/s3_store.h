// An ObjectStore in an S3-compatible bucket. It uses PutObject, GetObject, DeleteObject and
// ListObjectsV2, with Signature Version 4.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_S3_STORE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_S3_STORE_H_

#include <memory>

#include "services/tools/archive/object_store.h"
#include "services/tools/archive/s3_config.h"

namespace synod::archive {

// The store calls LoadS3Credentials() for each request.
std::unique_ptr<ObjectStore> NewS3Store(S3Config config);

// These two functions transfer one object of any size, whose key is `config.prefix` without the
// last slash. The prefix must not be empty. They hold one part in memory, and return the errors of
// an ObjectStore or of the callback. An upload is atomic, and is aborted before a signal ends the
// process.
using FileSink = absl::FunctionRef<absl::Status(absl::string_view part, uint64_t remaining_bytes)>;
using FileSource = absl::FunctionRef<absl::StatusOr<std::string>(uint64_t offset, size_t bytes)>;
absl::Status DownloadS3File(S3Config config, FileSink sink);
absl::Status UploadS3File(S3Config config, uint64_t size, FileSource read);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_S3_STORE_H_
