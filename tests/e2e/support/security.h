// TLS and authentication for the clusters of end-to-end tests.
#ifndef SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_
#define SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_

#include <ostream>
#include <string>
#include <vector>

#include "tests/e2e/support/client.h"

namespace synod::e2e {

struct Security {
  // Mutual TLS between members, between the balancer and the nodes, and for clients.
  bool tls = false;
  // Authentication is enabled, with the single user root.
  bool auth = false;
};

inline constexpr Security kPlain = {};
inline constexpr Security kTlsAndAuth = {.tls = true, .auth = true};

// Prints a name for a test parameter: Plain, Tls, Auth or TlsAuth.
void PrintTo(const Security& security, std::ostream* out);

// One CA for peers, another for clients, and the certificates that they sign. Thread-safe.
class Certificates {
 public:
  // Creates the files in `directory`. If that is empty, TLS is off: there are no files or flags.
  explicit Certificates(std::string directory);

  // Issues new keys and certificates for the nodes and the balancer, in the same files.
  void IssueForServers() const;

  std::vector<std::string> NodeFlags() const;
  std::vector<std::string> BalancerFlags() const;
  // The certificate's common name is not a user, so these credentials are anonymous.
  Credentials ClientCredentials() const;

 private:
  const std::string directory_;
};

// Returns the flags that pass `credentials` to etcdctl or synodctl.
std::vector<std::string> CtlFlags(const Credentials& credentials);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_SECURITY_H_
