// The result of reading from or writing to a non-blocking connection.
#ifndef SYNOD_COMMON_NET_IO_RESULT_H_
#define SYNOD_COMMON_NET_IO_RESULT_H_

#include <sys/types.h>

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>

namespace synod {

inline constexpr char kClosedByPeer[] = "the peer closed the connection";

struct IoResult {
  enum Kind : uint8_t { kOk, kWouldBlock, kClosed };

  // Converts the return value of recv() or send(), and errno.
  static IoResult Of(ssize_t n) {
    if (n >= 0) return {.bytes = static_cast<size_t>(n)};
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) return {.kind = kWouldBlock};
    return {.kind = kClosed, .error = std::strerror(errno)};
  }

  Kind kind = kOk;
  size_t bytes = 0;            // At least 1 if kind is kOk.
  bool may_have_more = false;  // Another read is likely to have a result at once.
  std::string error = {};      // Human-readable reason if kind is kClosed.
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_IO_RESULT_H_
