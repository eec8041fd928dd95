// A connection whose both ends live in one thread: the product's on an event loop, and one that
// says the bytes of an input.
//
// Nothing waits in real time: the loop's clock goes on with each of its turns.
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

// How a remote end behaves: the first byte of an input.
struct RemoteBehavior {
  explicit RemoteBehavior(absl::string_view input);

  size_t bytes_per_step = 0;
  bool reads = true;
  bool lingers = false;  // for a while, when it has said all
  absl::Duration step;
};

class SteppedLoop {
 public:
  explicit SteppedLoop(absl::Duration step) : step_(step) {}

  EventLoop& loop() { return loop_; }

  // Runs until `done`; once. It is a failure when that takes more turns than any input does.
  void RunUntil(std::function<bool()> done);

 private:
  void RunOnce();

  const absl::Duration step_;
  testing::ManualClock clock_;
  EventLoop loop_{&clock_};
  std::function<bool()> done_;
  int steps_ = 0;
};

class RemoteEnd final : public EventLoop::Handler {
 public:
  // Takes over the socket. `said` outlives it.
  RemoteEnd(EventLoop* loop, int fd, const RemoteBehavior& behavior, absl::string_view data);
  ~RemoteEnd() override;

  // Everything that came from the product.
  const std::string& received() const { return received_; }

  void OnEvents(uint32_t epoll_events) override;

 private:
  void Close();

  EventLoop* const loop_;
  int fd_;  // -1 once closed
  const RemoteBehavior behavior_;
  absl::string_view unsent_;
  int linger_steps_;  // turns that it stays
  std::string received_;
};

// The ends of a new connection.
struct SocketPair {
  SocketPair();
  int local;
  int remote;
};

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_CONNECTION_H_
