// A file of certificate revocation lists (CRLs): any number in PEM format, or one in DER format. As
// in etcd, the file is trusted like the rest of the configuration, so neither its signatures nor
// its dates are checked, and a certificate is identified by its serial number or by KeySerialOf(),
// regardless of its issuer.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_COMMON_TLS_REVOCATION_LIST_H_
#define SYNOD_COMMON_TLS_REVOCATION_LIST_H_

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_set.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"

struct x509_st;  // OpenSSL's X509

namespace synod {

// A balancer sets this metadata key to the comma-separated serial numbers of the certificates that
// its client has presented, so that a node can apply its own list. The key can only deny access, so
// it is accepted from anyone.
inline constexpr char kForwardedSerialsKey[] = "synod-forwarded-serials";

// Returns the certificate's serial number in hexadecimal.
std::string SerialOf(const x509_st* certificate);

// Returns a serial number that stands for all certificates with the same public key. It is a hash
// of that key, so a list can revoke the certificates that a renewal has replaced, whose own serial
// numbers are not recorded.
std::string KeySerialOf(const x509_st* certificate);

class RevocationList {
 public:
  using Serials = absl::flat_hash_set<std::string>;  // In the format of SerialOf().

  // Returns null if `path` is empty. If the file cannot be read or parsed, returns an
  // InvalidArgument error that names it.
  static absl::StatusOr<std::shared_ptr<RevocationList>> Load(const std::string& path);

  // Returns the revoked serial numbers. The pointer changes within a second of a change of the
  // file. While the file cannot be read or parsed, the previous list stays in effect.
  std::shared_ptr<const Serials> Current();

 private:
  explicit RevocationList(std::string path) : path_(std::move(path)) {}

  // Reads the file if it has changed since it was last read successfully.
  void Refresh() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::string path_;
  absl::Mutex mutex_;
  std::shared_ptr<const Serials> serials_ ABSL_GUARDED_BY(mutex_);
  std::array<int64_t, 4> file_version_ ABSL_GUARDED_BY(mutex_) = {};  // That of `serials_`.
  MonotonicTime next_refresh_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
};

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_REVOCATION_LIST_H_
