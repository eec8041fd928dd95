// A non-blocking TCP or Unix domain socket with optional TLS. Callers read and write in the same
// way with or without TLS. A process that uses TLS must ignore SIGPIPE, because OpenSSL does not
// send with MSG_NOSIGNAL.
//
// Not thread-safe. Each Transport belongs to one event loop.
#ifndef SYNOD_COMMON_NET_TRANSPORT_H_
#define SYNOD_COMMON_NET_TRANSPORT_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/types/span.h"
#include "common/net/byte_queue.h"
#include "common/net/io_result.h"
#include "common/net/tls_stream.h"
#include "common/tls/tls_session.h"

namespace synod {

class Transport {
 public:
  // Takes ownership of `fd`. If `tls` is not null, it must be a session for `fd`.
  explicit Transport(int fd, TlsSession tls = nullptr);
  Transport(const Transport&) = delete;
  Transport& operator=(const Transport&) = delete;
  ~Transport();

  // Returns the socket, for registration with the event loop.
  int fd() const { return fd_; }
  bool uses_tls() const { return tls_ != nullptr; }
  // Returns the common name in the peer's verified certificate, or an empty string if there is
  // none.
  std::string PeerName() const;
  // Like PeerName(), but returns DescribeCertificate() (common/tls/peer_rules.h).
  std::string PeerIdentity() const;

  // With TLS, these two methods require that Open() has succeeded. See TlsStream for their other
  // preconditions.
  IoResult Read(absl::Span<char> buffer);
  // Writes a prefix of `queue`, which the caller must then consume.
  IoResult Write(const ByteQueue& queue);
  // Half-closes the connection. The peer sees EOF after the data written so far. Reading remains
  // possible.
  void ShutdownWrite();
  // Returns true if the kernel has not yet sent all data that was written.
  bool HasUnsentBytes() const;
  // Returns the number of written bytes that the peer's host has not yet acknowledged.
  size_t UnacknowledgedBytes() const;

  // Open() performs the next step of connection setup. Setup consists of the TCP connect (for
  // clients) and the TLS handshake.
  struct OpenResult {
    uint32_t wait_events = 0;  // epoll events to await before retrying, or 0 if setup has ended.
    std::string error = {};    // Not empty if setup failed.
    bool tls_failed = false;   // True for a TLS error, as opposed to a closed connection.
  };
  OpenResult Open();

 private:
  OpenResult Handshake();
  void RejectPlainHttp();

  const int fd_;
  const TlsSession tls_;                 // Null for plaintext connections.
  std::optional<TlsStream> tls_stream_;  // Set after the handshake.
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_TRANSPORT_H_
