// The bytes under a connection: a non-blocking TCP socket, with TLS on it or without, which nothing
// above can tell. With TLS the process must ignore SIGPIPE: OpenSSL sends without MSG_NOSIGNAL.
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_NET_TRANSPORT_H_
#define SYNOD_COMMON_NET_TRANSPORT_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/tls/tls_session.h"

namespace synod {

struct IoResult {
  enum Kind { kOk, kWouldBlock, kClosed };
  Kind kind = kOk;
  size_t bytes = 0;        // kOk: at least one
  std::string error = {};  // kClosed: why, for people
};

class Transport {
 public:
  // Any buffer to read into has so much room: a record of TLS is taken as a whole, or epoll would
  // not know of the rest.
  static constexpr size_t kMinReadBufferBytes = 16 << 10;

  // Takes over the socket. With a session, which is for it, it speaks TLS.
  explicit Transport(int fd, TlsSession tls = nullptr);
  Transport(const Transport&) = delete;
  Transport& operator=(const Transport&) = delete;
  ~Transport();

  // For the event loop.
  int fd() const { return fd_; }
  bool uses_tls() const { return tls_ != nullptr; }
  // The common name in the certificate of the other end; empty when it need not have one.
  std::string PeerName() const;

  IoResult Read(absl::Span<char> buffer);
  IoResult Write(absl::string_view bytes);
  // The other end reads to the end of what was written; it can still be read from.
  void ShutdownWrite();

  // What opening has come to: an accepted socket's handshake, or first a connection attempt's end.
  struct OpenResult {
    uint32_t wait_for = 0;    // epoll events, then ask again; 0: it is open, or failed
    std::string error = {};   // why it failed
    bool tls_failed = false;  // The error is from TLS itself and not from a closed connection.
  };
  OpenResult Open();

 private:
  IoResult ReadTls(absl::Span<char> buffer);
  IoResult TlsResult(int result);
  OpenResult Handshake();
  void RejectPlainHttp();

  const int fd_;
  const TlsSession tls_;  // may be null
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_TRANSPORT_H_
