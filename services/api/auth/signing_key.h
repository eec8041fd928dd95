// Keys that sign tokens, by the algorithms of JSON web tokens (RFC 7518, section 3; RFC 8037).
//
// Thread-safety: immutable.
#ifndef SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_
#define SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::api {

class SigningKey {
 public:
  // Files of keys in PEM, as etcd takes them; of a secret for HS256 and its like, the bytes of
  // `private_file`. With a public key alone signatures can be checked, not made.
  struct Files {
    std::string public_file{};
    std::string private_file{};
  };

  // InvalidArgument, in a line that says what to do, for an unknown algorithm and for files that do
  // not fit it or each other.
  static absl::StatusOr<std::shared_ptr<const SigningKey>> Load(const std::string& algorithm,
                                                                const Files& files);

  // HS256 with this secret.
  static std::shared_ptr<const SigningKey> FromSecret(absl::string_view secret);

  virtual ~SigningKey() = default;

  virtual const std::string& algorithm() const = 0;
  virtual bool can_sign() const = 0;
  // Precondition: can_sign().
  virtual std::string Sign(absl::string_view text) const = 0;
  virtual bool Verify(absl::string_view text, absl::string_view signature) const = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_
