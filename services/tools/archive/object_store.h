// A set of named, immutable objects in a directory or an S3 bucket.
//
// A name consists of segments that are separated by slashes. A segment contains only ASCII letters,
// digits, '-', '_' and '.', and does not start with a dot. Other files and objects are ignored.
//
// Error messages name the object and never contain credentials. The codes are:
//   Unavailable   A transient failure, such as a timeout or a full disk. A few quick retries may
//                 already have been made. The operation may have taken effect and can be repeated.
//   NotFound      The object does not exist.
//   Cancelled     Cancel() was called.
//   any other     The operation will fail until an operator acts, such as by creating the bucket.
//
// Thread-safe. All methods except Cancel() block.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_STORE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_STORE_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::archive {

inline constexpr size_t kMaxObjectBytes = size_t{64} << 20;

struct ObjectInfo {
  std::string name;
  uint64_t bytes = 0;
};

class ObjectStore {
 public:
  virtual ~ObjectStore() = default;

  // Atomically and durably creates or replaces an object. Returns InvalidArgument if the name is
  // invalid or `contents` exceeds kMaxObjectBytes.
  virtual absl::Status Put(const std::string& name, absl::string_view contents) = 0;

  // Fails if the object exceeds kMaxObjectBytes.
  virtual absl::StatusOr<std::string> Get(const std::string& name) = 0;

  // Visits the objects whose names start with `prefix`, in no particular order. Only one page of
  // the listing is in memory at a time. Stops if `visit` returns an error, and returns that error.
  // Objects that are created or deleted meanwhile may or may not be visited.
  using Visitor = absl::FunctionRef<absl::Status(const ObjectInfo&)>;
  virtual absl::Status List(const std::string& prefix, Visitor visit) = 0;

  // Durably deletes an object. Also succeeds if the object does not exist.
  virtual absl::Status Delete(const std::string& name) = 0;

  // Makes all later operations fail, and interrupts network transfers within about a second.
  virtual void Cancel() = 0;
};

// Each empty string is replaced by the AWS_* variables in its comment, or else by the AWS profile.
struct S3Options {
  std::string endpoint = {};  // AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL, then Amazon S3.
  std::string region = {};    // AWS_REGION, then AWS_DEFAULT_REGION, then us-east-1.
  std::string ca_file = {};   // AWS_CA_BUNDLE, then SSL_CERT_FILE, then the system's CAs.
  // Whether the bucket is part of the host name of `endpoint` instead of the path. For Amazon S3,
  // the choice is automatic.
  bool virtual_host = false;
  // An attempt fails if it transfers nothing for this long. Its total time is unlimited.
  absl::Duration stall_timeout = absl::Seconds(15);
  // Server-side encryption of new objects. Empty strings select the bucket's default.
  std::string sse = {};
  std::string sse_kms_key_id = {};
};

// Opens `location`, which is s3://BUCKET[/PREFIX] or the path of a directory, without accessing it.
// A missing directory is listed as empty, and Put() creates it. Returns InvalidArgument if the
// location or an option is malformed, and FailedPrecondition if there are no S3 credentials.
absl::StatusOr<std::unique_ptr<ObjectStore>> OpenObjectStore(const std::string& location,
                                                             const S3Options& options = {});

// For implementations. Returns InvalidArgument unless Put() accepts such an object.
absl::Status ValidateObject(absl::string_view name, size_t bytes = 0);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_OBJECT_STORE_H_
