// SPIFFE IDs, such as spiffe://shop.test/cart, which identify a workload instead of a host.
//
// Source: spiffe/spiffe, standards/SPIFFE-ID.md and standards/X509-SVID.md.
// Thread safety: the functions are pure.
#ifndef SYNOD_COMMON_TLS_SPIFFE_H_
#define SYNOD_COMMON_TLS_SPIFFE_H_

#include "absl/strings/string_view.h"

struct x509_st;  // OpenSSL's X509

namespace synod {

// Returns whether `text` is the ID of a workload, which has a trust domain and a path.
bool IsSpiffeId(absl::string_view text);

// Returns whether `id` is the only URI among the certificate's subject alternative names. The
// caller must verify the certificate's chain.
bool HasSpiffeId(const x509_st* certificate, absl::string_view id);
// Likewise, for the first certificate in `pem`. Returns false if there is none.
bool PemHasSpiffeId(absl::string_view pem, absl::string_view id);

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_SPIFFE_H_
