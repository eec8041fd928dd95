// Slows down the senders of large requests before the memory for requests runs out. Clients
// interleave their streams, so without this, many partial messages could fill the memory before any
// of them is complete.
//
// Once a quarter of the memory is in use, a connection that sends a large message gets small
// flow-control windows, and a message continues only when it has a *turn*. A turn is a reservation
// for the whole message in a separate budget, which is shared fairly among clients. A complete
// message that grows considerably when it is decompressed and parsed waits in its compact form for
// a *decoding turn*.
#ifndef SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_
#define SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_

#include <cstddef>
#include <functional>
#include <optional>

#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/limits/memory_budget.h"
#include "common/net/event_loop.h"

namespace synod {

// Thread safety: safe for concurrent use, except that a session belongs to its event loop.
class UploadThrottle {
 public:
  // Smaller messages are never delayed.
  static constexpr size_t kNarrowWindowBytes = 16 << 10;
  static constexpr absl::Duration kRetryInterval = absl::Milliseconds(10);

  // `request_budget` has a capacity of `budget_bytes` and must outlive this object. `window_bytes`
  // is the normal initial window of a stream.
  UploadThrottle(MemoryBudget* request_budget, size_t budget_bytes, size_t window_bytes)
      : request_budget_(*request_budget),
        threshold_bytes_(budget_bytes / 4),
        window_bytes_(window_bytes),
        turns_(threshold_bytes_),
        decoding_turns_(4 * max_turn(), {max_turn(), max_turn(), max_turn(), max_turn()}) {}

  MemoryBudget* turns() { return &turns_; }
  MemoryBudget* decoding_turns() { return &decoding_turns_; }

  // Adjusts the window of a stream that has received a part of a message. `turn` is a share of
  // turns() that the call keeps until it responds. Returns false if the stream is paused. The
  // caller must then try again later.
  bool Admit(HttpSession& session, Http2Stream* stream, size_t message_bytes, MemoryShare& turn);

  // Returns false if a message that will grow by `bytes` must wait. `turn` is a share of
  // decoding_turns() that the call keeps until it responds.
  bool AdmitDecoding(size_t bytes, MemoryShare& turn);

 private:
  // The size of the largest decoding turn. Every client leaves this much to the others.
  size_t max_turn() const { return threshold_bytes_ / 8; }
  bool TakeTurn(size_t bytes, MemoryShare& turn);

  MemoryBudget& request_budget_;
  const size_t threshold_bytes_;
  const size_t window_bytes_;
  MemoryBudget turns_;
  MemoryBudget decoding_turns_;
};

// The turns of one large request. Destroying this object releases them.
//
// Thread safety: must be used on the event loop of the stream.
class ThrottledUpload {
 public:
  // `throttle` and `loop` must outlive this object.
  ThrottledUpload(UploadThrottle* throttle, EventLoop* loop, const ClientId& client)
      : throttle_(*throttle),
        loop_(*loop),
        turn_(throttle->turns(), client),
        decoding_turn_(throttle->decoding_turns(), client) {}
  ~ThrottledUpload() { CancelTimer(); }

  // Pauses the stream until the message has a turn, and calls `on_wait` periodically meanwhile. The
  // stream must stay open until OnInputEnd() is called or this object is destroyed.
  void OnPartialMessage(HttpSession* session, Http2Stream* stream, size_t message_bytes,
                        const std::function<void()>& on_wait);
  void OnInputEnd() { CancelTimer(); }

  // See UploadThrottle::AdmitDecoding(). Admission is final, so that a message is decompressed at
  // most twice.
  bool AdmitDecoding(size_t bytes) {
    may_decode_ = may_decode_ || throttle_.AdmitDecoding(bytes, decoding_turn_);
    return may_decode_;
  }

 private:
  void CancelTimer();

  UploadThrottle& throttle_;
  EventLoop& loop_;
  MemoryShare turn_;
  MemoryShare decoding_turn_;
  bool may_decode_ = false;
  std::optional<EventLoop::TimerId> timer_;  // Asks for a turn, or ends an unused one.
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_UPLOAD_THROTTLE_H_
