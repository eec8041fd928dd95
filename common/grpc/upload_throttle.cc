#include "common/grpc/upload_throttle.h"

#include <algorithm>
#include <utility>

namespace synod {

bool UploadThrottle::Admit(HttpSession& session, Http2Stream* stream, size_t message_bytes,
                           MemoryShare& turn) {
  if (turn.charged_bytes() > 0) return true;
  const size_t used_bytes = request_budget_.used();
  if (used_bytes < threshold_bytes_) {
    if (used_bytes < threshold_bytes_ / 4) session.SetInitialWindow(window_bytes_);
    session.SetWindow(stream, 0);
    return true;
  }
  session.SetInitialWindow(kNarrowWindowBytes);
  const bool has_turn = TakeTurn(std::min(message_bytes, threshold_bytes_), turn);
  session.SetWindow(stream, has_turn ? window_bytes_ : HttpSession::kPausedWindow);
  return has_turn;
}

bool UploadThrottle::AdmitDecoding(size_t bytes, MemoryShare& turn) {
  return request_budget_.used() < threshold_bytes_ || TakeTurn(std::min(bytes, max_turn()), turn);
}

bool UploadThrottle::TakeTurn(size_t bytes, MemoryShare& turn) {
  const uint64_t shortage_count = turn.budget()->shortage_count();
  if (turn.Resize(bytes)) return true;
  // Evict the senders that do not use their turns while other clients wait. Some clients send one
  // stream at a time, so leave them alone as long as half of the memory is free.
  if (turn.budget()->shortage_count() != shortage_count &&
      request_budget_.used() > 2 * threshold_bytes_)
    request_budget_.ReportShortage();
  return false;
}

void ThrottledUpload::OnPartialMessage(HttpSession* session, Http2Stream* stream,
                                       size_t message_bytes, const std::function<void()>& on_wait) {
  constexpr absl::Duration kMaxIdleTurn = absl::Seconds(1);
  CancelTimer();
  if (!throttle_.Admit(*session, stream, message_bytes, turn_)) {
    timer_ = loop_.AddTimer(UploadThrottle::kRetryInterval, [=, this] {
      timer_.reset();
      on_wait();
      OnPartialMessage(session, stream, message_bytes, on_wait);
    });
  } else if (turn_.charged_bytes() > 0) {
    timer_ = loop_.AddTimer(kMaxIdleTurn, [this] { turn_.Resize(0); });
  }
}

void ThrottledUpload::CancelTimer() {
  if (timer_) loop_.CancelTimer(*std::exchange(timer_, std::nullopt));
}

}  // namespace synod
