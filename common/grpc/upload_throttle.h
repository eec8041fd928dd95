// Slows down the senders of large requests before the memory for requests runs out. Clients
// interleave their streams, so without this, many partial messages could fill the memory before any
// of them is complete. Once a quarter of the memory is in use, a connection that sends a large
// message gets small flow-control windows, and a message continues only when it has a turn. The
// turns cover whole messages and are shared fairly among clients.
//
// Thread safety: safe for concurrent use, except that a session belongs to its event loop.
#ifndef SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_
#define SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_

#include <cstddef>

#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/limits/memory_budget.h"

namespace synod {

class UploadThrottle {
 public:
  // Smaller messages are never delayed.
  static constexpr size_t kNarrowWindowBytes = 16 << 10;

  // `request_budget` has a capacity of `budget_bytes` and must outlive this object. `window_bytes`
  // is the normal initial window of a stream.
  UploadThrottle(MemoryBudget* request_budget, size_t budget_bytes, size_t window_bytes)
      : request_budget_(*request_budget),
        threshold_bytes_(budget_bytes / 4),
        window_bytes_(window_bytes),
        turns_(threshold_bytes_) {}

  MemoryBudget* turns() { return &turns_; }

  // Adjusts the window of a stream that has received a part of a message. `turn` is a share of
  // turns() that the call keeps until it responds. Returns false if the stream is paused. The
  // caller must then try again later.
  bool Admit(HttpSession& session, Http2Stream* stream, size_t message_bytes, MemoryShare& turn);

 private:
  MemoryBudget& request_budget_;
  const size_t threshold_bytes_;
  const size_t window_bytes_;
  MemoryBudget turns_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_
