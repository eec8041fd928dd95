// Connections beyond a server's limit. Each is told so in the protocol that it begins to speak, and
// closed: by a GOAWAY in HTTP/2, by a 503 otherwise. One that says nothing for a second, or until
// too many later ones wait, is taken for HTTP/2.
//
// Thread-safety: none; one event loop owns it.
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
  // The loop outlives it. `text` is what all are told, in less than 247 bytes.
  // At most `max_waiting` sockets, which must be at least one, are held at a time.
  ConnectionRejector(EventLoop* loop, std::string text, size_t max_waiting);
  ~ConnectionRejector();

  // Takes over the socket, which does not speak TLS.
  void Add(int fd);

 private:
  class PendingConnection;

  EventLoop* const loop_;
  const std::string text_;
  const size_t max_waiting_;
  std::vector<std::unique_ptr<PendingConnection>> waiting_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_CONNECTION_REJECTOR_H_
