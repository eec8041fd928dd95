// OpenSSL-based TLS configuration for Synod's event loops: protocol versions, certificates, and
// trusted CAs.
//
// Files that change on disk are reloaded within a second, and the changes apply to new connections.
// While the files are inconsistent (for example, a new certificate with the old key), the previous
// configuration stays in use. Sessions are not resumed, so every connection is checked against the
// current CAs, certificate revocation list, and allowed names. After a CA has been removed from its
// file, established connections are checked again (see HasLostTrust()).
//
// Thread safety: safe for concurrent use, but each session must be used by only one thread.
#ifndef SYNOD_COMMON_TLS_TLS_CONTEXT_H_
#define SYNOD_COMMON_TLS_TLS_CONTEXT_H_

#include <cstdint>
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

  // Validates `files` as Load() would. Use this to validate flags, or to check the files before
  // passing them to the gRPC library.
  static absl::Status Check(const TlsFiles& files);

  // Loads `files`. If a file is unreadable or invalid, returns an InvalidArgument error that names
  // the file. Reloads are logged to `logger`. `clock` and `logger` must outlive the context.
  static absl::StatusOr<std::shared_ptr<TlsContext>> Load(Side side, const TlsFiles& files,
                                                          const Clock* clock, Logger* logger);
  virtual ~TlsContext() = default;

  // Returns a server session for the accepted socket `fd`.
  virtual TlsSession Accept(int fd) = 0;
  // Returns a client session for `fd`. The server's certificate must be valid for `host`, which is
  // a DNS name or an IP address, or else have TlsFiles::spiffe_id if that is set.
  virtual TlsSession Connect(int fd, const std::string& host) = 0;

  // Returns the number of reloads that have removed a trusted CA. A caller that passes the same
  // files to the gRPC library must reconnect when this number changes.
  virtual uint64_t CaRemovalCount() = 0;
};

// Returns whether the CA that verified the peer in the handshake has been removed from its file,
// and no remaining CA verifies the peer. The dates of the certificates are not checked again.
// Usually only reads the clock, so it can precede every read and write.
bool HasLostTrust(ssl_st* session);

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_TLS_CONTEXT_H_
