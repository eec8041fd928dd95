// Drives both ends of a socket connection from a single thread. The local end is the code under
// test, which runs on an event loop. The remote end writes the fuzz input to the socket.
//
// Time is simulated. Each loop iteration, called a step, advances the clock by a fixed duration, so
// timeouts expire without any real waiting.
#ifndef SYNOD_TESTS_FUZZ_CONNECTION_H_
#define SYNOD_TESTS_FUZZ_CONNECTION_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/net/event_loop.h"
#include "tests/support/manual_clock.h"

namespace synod::fuzz {

// Behavior of the remote end, decoded from the first byte of the input.
struct RemoteBehavior {
  explicit RemoteBehavior(absl::string_view input);

  size_t bytes_per_step = 0;
  bool reads_responses = true;
  bool stays_connected = false;  // whether to delay shutdown() after sending all data
  absl::Duration step_duration;
};

class SteppedLoop {
 public:
  explicit SteppedLoop(absl::Duration step_duration) : step_duration_(step_duration) {}

  EventLoop& loop() { return loop_; }

  // Runs the loop until `is_done` returns true. CHECK-fails if that takes too many steps. May be
  // called only once.
  void RunUntil(std::function<bool()> is_done);

 private:
  void RunOnce();

  const absl::Duration step_duration_;
  testing::ManualClock clock_;
  EventLoop loop_{&clock_};
  std::function<bool()> is_done_;
  int step_count_ = 0;
};

class RemoteEnd final : public EventLoop::Handler {
 public:
  // Takes ownership of `fd`. `data` must outlive this object.
  RemoteEnd(EventLoop* loop, int fd, const RemoteBehavior& behavior, absl::string_view data);
  ~RemoteEnd() override;

  // Returns all bytes received from the code under test.
  const std::string& received() const { return received_; }

  void OnEvents(uint32_t epoll_events) override;

 private:
  void Close();

  EventLoop* const loop_;
  int fd_;  // -1 once closed
  const RemoteBehavior behavior_;
  absl::string_view unsent_data_;
  int remaining_linger_steps_;  // steps until shutdown(), counted once all data is sent
  std::string received_;
};

// The two ends of a new connection.
struct SocketPair {
  SocketPair();
  int local_fd;
  int remote_fd;
};

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_CONNECTION_H_
