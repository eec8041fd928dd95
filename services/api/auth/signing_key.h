// Keys for signing tokens with the JSON Web Token algorithms (RFC 7518, section 3; RFC 8037).
//
// Thread safety: immutable.
#ifndef SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_
#define SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::api {

class SigningKey {
 public:
  // Paths of PEM key files, as in etcd. For the HMAC algorithms, `private_file` contains the raw
  // secret. If only `public_file` is set, the key can verify signatures but cannot sign.
  struct Files {
    std::string public_file{};
    std::string private_file{};
  };

  // Loads a key. Returns InvalidArgument if the algorithm is unknown, if a key does not suit the
  // algorithm, or if the public and private keys do not match.
  static absl::StatusOr<std::shared_ptr<const SigningKey>> Load(const std::string& algorithm,
                                                                const Files& files);

  // Returns an HS256 key with the given secret.
  static std::shared_ptr<const SigningKey> FromSecret(absl::string_view secret);

  virtual ~SigningKey() = default;

  virtual const std::string& algorithm() const = 0;
  virtual bool can_sign() const = 0;
  // Precondition: can_sign().
  virtual std::string Sign(absl::string_view message) const = 0;
  virtual bool Verify(absl::string_view message, absl::string_view signature) const = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_SIGNING_KEY_H_
