// A TCP relay that simulates a slow or faulty network, or a slow machine.
//
// A single thread relays all connections. Data is forwarded in order, after the delay of its
// direction.
#ifndef SYNOD_TESTS_SUPPORT_PROCESS_DELAY_PROXY_H_
#define SYNOD_TESTS_SUPPORT_PROCESS_DELAY_PROXY_H_

#include <array>
#include <atomic>
#include <string>
#include <thread>

#include "absl/time/time.h"

namespace synod::testing {

class DelayProxy {
 public:
  enum Direction { kToServer, kToClient };

  // Listens on 127.0.0.1:`port` and relays to 127.0.0.1:`target_port`.
  DelayProxy(int port, int target_port);
  ~DelayProxy();
  DelayProxy(const DelayProxy&) = delete;
  DelayProxy& operator=(const DelayProxy&) = delete;

  // Sets the delay for data that arrives after this call. Thread-safe.
  void SetDelay(absl::Duration delay, Direction direction = kToServer);

  // Limits each direction of each connection. Zero removes the limit. Thread-safe.
  void SetBytesPerSecond(int64_t rate) { bytes_per_second_ = rate; }

  // Sets the probability that a chunk of data, in either direction, has a random bit flipped.
  // Thread-safe.
  void SetCorruptionProbability(double probability) { corruption_probability_ = probability; }
  // Flips the bit that follows `offset` others in `direction`, counting all connections. Call this
  // before the first connection.
  void FlipBit(Direction direction, int64_t offset) { bits_until_flip_[direction] = offset; }
  int flipped_bits() const { return flipped_bits_; }

  // Returns the number of bytes received in both directions. Thread-safe.
  size_t relayed_bytes() const { return relayed_bytes_; }

  // Stops forwarding on all existing connections without closing them, as if their packets were
  // being dropped. New connections are not affected. Takes effect when data next arrives.
  // Thread-safe.
  void Freeze() { freeze_requested_ = true; }

 private:
  void Run();

  const int target_port_;
  int listener_fd_ = -1;
  int stop_event_fd_ = -1;
  std::array<std::atomic<int64_t>, 2> delays_us_{0, 0};  // Per direction.
  std::atomic<int64_t> bytes_per_second_{0};
  std::atomic<double> corruption_probability_{0};
  std::array<std::atomic<int64_t>, 2> bits_until_flip_{-1, -1};  // Per direction.
  std::atomic<int> flipped_bits_{0};
  std::atomic<size_t> relayed_bytes_{0};
  std::atomic<bool> freeze_requested_{false};
  std::thread thread_;
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_PROCESS_DELAY_PROXY_H_
