// Ownership and conversions for the sources in this directory that use OpenSSL's certificates.
#ifndef SYNOD_COMMON_TLS_X509_H_
#define SYNOD_COMMON_TLS_X509_H_

#include <openssl/x509v3.h>

#include <ctime>
#include <memory>

#include "absl/time/time.h"

namespace synod {

template <auto Free>
struct OpenSslDeleter {
  void operator()(auto* object) const { Free(object); }
};
template <class T, auto Free>
using OpenSslPtr = std::unique_ptr<T, OpenSslDeleter<Free>>;

using Certificate = OpenSslPtr<X509, X509_free>;

// Matches host names as Go does, and therefore etcd.
inline constexpr unsigned kHostCheckFlags =
    X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;

// Returns the Unix epoch for a malformed time.
inline absl::Time ToTime(const ASN1_TIME* time) {
  std::tm fields{};
  return ASN1_TIME_to_tm(time, &fields) == 1 ? absl::FromTM(fields, absl::UTCTimeZone())
                                             : absl::UnixEpoch();
}

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_X509_H_
