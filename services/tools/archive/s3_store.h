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

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_S3_STORE_H_
