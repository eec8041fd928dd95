// TLS by OpenSSL for our own event loops: versions, certificates, and whom to trust.
//
// Files that change on disk are read again within a second, for the connections from then on; while
// they do not fit together (a new certificate and still the old key) the ones before stay in use.
// Sessions are not resumed, so every connection is checked against the current CAs, CRL and allowed
// names.
//
// Thread-safety: safe for concurrent use; a session belongs to one thread.
#ifndef SYNOD_COMMON_TLS_TLS_CONTEXT_H_
#define SYNOD_COMMON_TLS_TLS_CONTEXT_H_

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/tls/tls_files.h"
#include "common/tls/tls_session.h"

namespace synod {

class TlsContext {
 public:
  enum class Side { kServer, kClient };

  // What Load would say: before anything starts, and before the gRPC library gets the files.
  static absl::Status Check(const TlsFiles& files);

  // InvalidArgument, naming the file, when one cannot be read or is not what it should be. `clock`
  // and `log`, which hears of files that were read again, outlive the context.
  static absl::StatusOr<std::shared_ptr<TlsContext>> Load(Side side, const TlsFiles& files,
                                                          const Clock* clock, Logger* logger);
  virtual ~TlsContext() = default;

  // For a connection that was accepted.
  virtual TlsSession Accept(int fd) = 0;
  // For one to `host`, a name or an address that the server's certificate must be for.
  virtual TlsSession Connect(int fd, const std::string& host) = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_TLS_CONTEXT_H_
