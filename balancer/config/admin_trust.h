// Decides whether a certificate on the admin port shows that its holder is an operator.
//
// Thread safety: stateless.
#ifndef SYNOD_BALANCER_CONFIG_ADMIN_TRUST_H_
#define SYNOD_BALANCER_CONFIG_ADMIN_TRUST_H_

#include "balancer/config/options.h"

namespace synod::balancer {

// Returns true if the admin port lists the names that it admits, or has CAs that neither the client
// port nor a pool trusts. Otherwise, any caller of a service could change the routes that restrict
// it. Reads the CA files, and returns false if that fails.
bool AdmitsOnlyOperators(const Options& options);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_ADMIN_TRUST_H_
