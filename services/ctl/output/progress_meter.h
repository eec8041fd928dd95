// Reports the progress of a long transfer. Not thread-safe.
#ifndef SYNOD_SERVICES_CTL_OUTPUT_PROGRESS_METER_H_
#define SYNOD_SERVICES_CTL_OUTPUT_PROGRESS_METER_H_

#include <unistd.h>

#include <cstdint>
#include <iostream>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "services/ctl/output/table.h"

namespace synod::ctl {

// A progress line on stderr that is updated in place. Shown only if stderr is a terminal.
class ProgressMeter {
 public:
  explicit ProgressMeter(std::string label) : label_(std::move(label)) {}
  ~ProgressMeter() {
    if (has_printed_) std::cerr << "\n";
  }

  void Add(uint64_t bytes, uint64_t remaining_bytes = 0) {
    bytes_done_ += bytes;
    const absl::Time now = absl::Now();
    if (!is_terminal_ || now < next_update_) return;
    next_update_ = now + absl::Milliseconds(200);
    has_printed_ = true;
    std::cerr << "\r" << label_ << " " << FormatBytes(bytes_done_)
              << (remaining_bytes > 0
                      ? absl::StrCat(" of ", FormatBytes(bytes_done_ + remaining_bytes))
                      : "")
              << "   " << std::flush;
  }

 private:
  const std::string label_;
  const bool is_terminal_ = isatty(STDERR_FILENO) != 0;
  bool has_printed_ = false;
  uint64_t bytes_done_ = 0;
  absl::Time next_update_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_OUTPUT_PROGRESS_METER_H_
