// Creates X.509 certificates with P-256 keys, and revocation lists. All of them are PEM text.
//
// Thread safety: the functions keep no state.
#ifndef SYNOD_COMMON_TLS_ISSUER_H_
#define SYNOD_COMMON_TLS_ISSUER_H_

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace synod {

struct KeyPair {
  std::string certificate;
  std::string key;
};

// A certificate is backdated by an hour for clients whose clocks are behind. It never outlasts
// its CA.
struct Validity {
  absl::Time now;
  absl::Duration lifetime;
};

struct CertificateSpec {
  enum class Kind : uint8_t {
    kCa,
    kLeaf,       // Authenticates a client, and also a server if it has hosts.
    kAnonymous,  // Self-signed, and without a common name that could identify a user.
  };

  Kind kind = Kind::kLeaf;
  std::string name = {};             // The common name, or the organization if anonymous.
  std::set<std::string> hosts = {};  // DNS names and IP addresses.
  Validity validity = {};
};

// Creates a key and its certificate, which `ca` signs, or the new key if `ca` is null. Returns
// InvalidArgument for an invalid name or host, and FailedPrecondition for an unusable CA.
absl::StatusOr<KeyPair> IssueCertificate(const CertificateSpec& spec, const KeyPair* ca);

// Returns a certificate that differs from `certificate` only in its serial number and validity.
// Returns FailedPrecondition if `ca` is unusable or has not signed it. A CA may renew itself.
absl::StatusOr<std::string> RenewCertificate(const std::string& certificate, Validity validity,
                                             const KeyPair& ca);

// Returns `lists`, a sequence of revocation lists, with `serials` added to the list of `ca`.
// Creates that list if there is none. Returns InvalidArgument if `lists` is malformed or truncated,
// and FailedPrecondition if `ca` is unusable.
absl::StatusOr<std::string> AddRevocations(const std::string& lists,
                                           const std::vector<std::string>& serials, absl::Time now,
                                           const KeyPair& ca);

struct CertificateSummary {
  bool is_ca = false;
  absl::Time not_before;
  absl::Time not_after;
  std::set<std::string> hosts;
  std::vector<std::string> serials;  // SerialOf() and KeySerialOf() (revocation_list.h).
};
// Describes the first certificate in the text. Returns InvalidArgument if there is none.
absl::StatusOr<CertificateSummary> SummarizeCertificate(const std::string& certificate);

// Returns the certificates in the text, without any keys.
std::string ExtractCertificates(const std::string& text);

// Returns whether the key of the first certificate in `ca` has signed the first in `certificate`.
bool IsSignedBy(const std::string& certificate, const std::string& ca);

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_ISSUER_H_
