// TLS and authentication settings for end-to-end test clusters.
#ifndef SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_
#define SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_

#include <ostream>
#include <string>
#include <vector>

#include "tests/e2e/support/client.h"

namespace synod::e2e {

struct Security {
  // Enables mutual TLS on peer connections, client connections and the balancer's connections to
  // the nodes.
  bool tls = false;
  // Enables authentication. The only user is root.
  bool auth = false;
  // Makes tokens expire within kShortTokenTtl. Requires `auth`.
  bool expiring_tokens = false;
};

// Expiry times are rounded down to a second, so a token may expire up to a second earlier.
inline constexpr absl::Duration kShortTokenTtl = absl::Seconds(4);

inline constexpr Security kPlain = {};
inline constexpr Security kTlsAndAuth = {.tls = true, .auth = true};
inline constexpr Security kExpiringTokens = {.auth = true, .expiring_tokens = true};
inline constexpr Security kTlsAndExpiringTokens = {
    .tls = true, .auth = true, .expiring_tokens = true};

// Prints a name for a test parameter: Plain, or a combination of Tls, Auth and Expiring.
void PrintTo(const Security& security, std::ostream* out);

// The certificate files of a test cluster. One CA signs the certificates for peer connections, and
// another signs those for client connections. Thread-safe.
class Certificates {
 public:
  // Creates the files in `directory`. An empty `directory` disables TLS, in which case no files are
  // created and the flag lists are empty.
  explicit Certificates(std::string directory);

  // Issues new keys and certificates for the nodes and the balancer, overwriting the existing
  // files.
  void IssueServerCertificates() const;

  std::vector<std::string> NodeFlags() const;
  std::vector<std::string> BalancerFlags() const;
  // Returns the TLS files for a client. The certificate's common name does not match any user, so
  // the client is anonymous.
  Credentials ClientCredentials() const;

 private:
  const std::string directory_;
};

// Returns the flags that pass `credentials` to etcdctl or synodctl.
std::vector<std::string> CtlFlags(const Credentials& credentials);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_
