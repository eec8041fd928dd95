#include "common/grpc/upload_throttle.h"

#include <algorithm>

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
  const uint64_t shortage_count = turns_.shortage_count();
  const bool has_turn = turn.Resize(std::min(message_bytes, threshold_bytes_));
  // Evict the senders that do not use their turns while other clients wait.
  if (!has_turn && turns_.shortage_count() != shortage_count) request_budget_.ReportShortage();
  session.SetWindow(stream, has_turn ? window_bytes_ : HttpSession::kPausedWindow);
  return has_turn;
}

}  // namespace synod
