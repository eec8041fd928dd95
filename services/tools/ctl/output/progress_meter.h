// Shows the progress of a long operation on stderr, in one line that is updated in place. The line
// appears only on a terminal, and is erased when the operation ends.
//
// Only Add() is thread-safe. An internal thread draws the line, so the elapsed time advances while
// the caller is blocked. The caller must print only through Note() until the meter has stopped.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_PROGRESS_METER_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_PROGRESS_METER_H_

#include <atomic>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/thread/thread_worker.h"

namespace synod::ctl {

class ProgressMeter {
 public:
  explicit ProgressMeter(std::string label);
  ~ProgressMeter() { Stop(); }

  // Counts `bytes` as processed. `remaining_bytes` is 0 if the total is unknown or unchanged.
  void Add(uint64_t bytes, uint64_t remaining_bytes = 0);
  void SetLabel(std::string label);
  // Shows a countdown instead of the elapsed time until `duration` has passed.
  void SetRemainingTime(absl::Duration duration);
  // Begins another step with its own counts and time. Returns the previous label.
  std::string Restart(std::string label);
  // Prints a permanent line to stderr, even without a terminal, unless it repeats the last one.
  void Note(absl::string_view text);
  // Erases the line. May be called more than once.
  void Stop();

 private:
  // Returns the delay until the next call.
  absl::Duration Draw();

  absl::Mutex mutex_;  // Also serializes the output.
  MonotonicTime start_ ABSL_GUARDED_BY(mutex_) = SystemClock().Monotonic();
  MonotonicTime end_ ABSL_GUARDED_BY(mutex_) = start_;
  std::string label_ ABSL_GUARDED_BY(mutex_);
  bool is_drawn_ ABSL_GUARDED_BY(mutex_) = false;
  std::string last_note_;
  std::atomic<uint64_t> done_bytes_ = 0;
  std::atomic<uint64_t> total_bytes_ = 0;
  ThreadWorker worker_{"progress"};
};

// Shows `label` and the elapsed time while `operation` runs. Returns the operation's result.
template <class Operation>
auto WithProgress(std::string label, Operation operation) {
  ProgressMeter progress(std::move(label));
  return operation();
}

// Returns a line such as "Downloading: 50 MB of 200 MB (25%), 10 MB/s, 15s left". Without a total,
// it ends with the elapsed time.
std::string FormatProgress(absl::string_view label, uint64_t done_bytes, uint64_t total_bytes,
                           absl::Duration elapsed);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_PROGRESS_METER_H_
