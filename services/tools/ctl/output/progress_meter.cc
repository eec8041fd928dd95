#include "services/tools/ctl/output/progress_meter.h"

#include <unistd.h>

#include <algorithm>
#include <iostream>

#include "absl/strings/str_cat.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {

ProgressMeter::ProgressMeter(std::string label) : label_(std::move(label)) {
  if (IsInteractiveTerminal(STDERR_FILENO)) worker_.Start([this] { return Draw(); });
}

void ProgressMeter::Add(uint64_t bytes, uint64_t remaining_bytes) {
  done_bytes_ += bytes;
  if (remaining_bytes > 0) total_bytes_ = done_bytes_ + remaining_bytes;
}

void ProgressMeter::SetLabel(std::string label) {
  absl::MutexLock lock(&mutex_);
  label_ = std::move(label);
}

std::string ProgressMeter::Restart(std::string label) {
  absl::MutexLock lock(&mutex_);
  start_ = SystemClock().Monotonic();
  done_bytes_ = total_bytes_ = 0;
  return std::exchange(label_, std::move(label));
}

void ProgressMeter::SetRemainingTime(absl::Duration duration) {
  absl::MutexLock lock(&mutex_);
  end_ = SystemClock().Monotonic() + duration;
}

void ProgressMeter::Note(absl::string_view text) {
  if (last_note_ == text) return;
  last_note_ = std::string(text);
  absl::MutexLock lock(&mutex_);
  std::cerr << (is_drawn_ ? kEraseLine : "") << ToSingleLine(text) << "\n";
}

void ProgressMeter::Stop() {
  worker_.Stop();
  absl::MutexLock lock(&mutex_);
  if (std::exchange(is_drawn_, false)) std::cerr << kEraseLine;
}

absl::Duration ProgressMeter::Draw() {
  constexpr absl::Duration kInitialDelay = absl::Milliseconds(500);  // Quick operations are silent.
  constexpr absl::Duration kRedrawInterval = absl::Milliseconds(200);
  absl::MutexLock lock(&mutex_);
  const absl::Duration elapsed = SystemClock().Monotonic() - start_;
  if (elapsed < kInitialDelay) return kInitialDelay - elapsed;
  const absl::Duration left = end_ - start_ - elapsed;
  const std::string line = ToSingleLine(
      left > absl::ZeroDuration() ? FormatProgress(label_, 0, 0, left) + " left"
                                  : FormatProgress(label_, done_bytes_, total_bytes_, elapsed));
  // A line that wraps could not be redrawn.
  std::cerr << kEraseLine + line.substr(0, GetTerminalSize(STDERR_FILENO).columns - 1);
  is_drawn_ = true;
  return kRedrawInterval;
}

std::string FormatProgress(absl::string_view label, uint64_t done_bytes, uint64_t total_bytes,
                           absl::Duration elapsed) {
  std::string line = absl::StrCat(label, ": ");
  if (total_bytes > 0) done_bytes = std::min(done_bytes, total_bytes);
  if (done_bytes > 0 && elapsed > absl::ZeroDuration()) {
    line += FormatBytes(done_bytes);
    if (total_bytes >= done_bytes) {
      absl::StrAppend(&line, " of ", FormatBytes(total_bytes), " (", 100 * done_bytes / total_bytes,
                      "%)");
    }
    const double rate = static_cast<double>(done_bytes) / absl::ToDoubleSeconds(elapsed);
    absl::StrAppend(&line, ", ", FormatBytes(static_cast<uint64_t>(rate)), "/s, ");
    if (total_bytes > done_bytes) {
      const absl::Duration left =
          absl::Seconds(static_cast<double>(total_bytes - done_bytes) / rate);
      return line + absl::FormatDuration(absl::Ceil(left, absl::Seconds(1))) + " left";
    }
  }
  return line + absl::FormatDuration(absl::Ceil(elapsed, absl::Seconds(1)));
}

}  // namespace synod::ctl
