// Rejects connections that exceed a server's connection limit. Each connection gets an error in the
// protocol that it uses (GOAWAY for HTTP/2, status 503 otherwise) and is then closed. The protocol
// is detected from the client's first bytes. If the client sends nothing for one second, the
// rejector assumes HTTP/2. The wait is cut short if too many newer connections are pending.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_SERVER_CONNECTION_REJECTOR_H_
#define SYNOD_COMMON_HTTP_SERVER_CONNECTION_REJECTOR_H_

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "common/net/event_loop.h"

namespace synod {

class ConnectionRejector {
 public:
  // `loop` must outlive the rejector. `text` is the error message and must be shorter than 247
  // bytes. At most `max_pending` sockets are kept open at a time. Precondition: max_pending >= 1.
  ConnectionRejector(EventLoop* loop, std::string text, size_t max_pending);
  ~ConnectionRejector();

  // Takes ownership of `fd`, which must not use TLS.
  void Add(int fd);

 private:
  class PendingConnection;

  EventLoop* const loop_;
  const std::string text_;
  const size_t max_pending_;
  std::vector<std::unique_ptr<PendingConnection>> pending_connections_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_CONNECTION_REJECTOR_H_
