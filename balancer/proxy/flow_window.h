// Sizes the flow-control windows of the proxy, so that a distant transfer is fast and a stalled one
// is cheap.
//
// A stream starts with kInitialWindowBytes in each direction. Once data flows, the sender gets the
// credit that the receiver has granted, plus an amount that follows the receiver's rate. The window
// of a stalled stream therefore shrinks, and that of a fast one exceeds the bandwidth-delay
// product.
//
// Window beyond the initial size is reserved from half of ProxyOptions::buffer_memory_bytes, so a
// shortage slows transfers down. Initial windows are not reserved, because most are never filled.
// If they do exhaust the memory, the server evicts a client
// (ServerConnection::ForceChargeBuffer()).
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_FLOW_WINDOW_H_
#define SYNOD_BALANCER_PROXY_FLOW_WINDOW_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "absl/functional/function_ref.h"
#include "balancer/proxy/client_state.h"
#include "balancer/proxy/options.h"
#include "common/limits/fair_share.h"

namespace synod::balancer {

inline constexpr size_t kInitialWindowBytes = 64 << 10;
inline constexpr size_t kMinWindowBytes = 16 << 10;

// The memory that the windows of one worker may reserve, divided fairly among its clients.
class WindowBudget {
 public:
  explicit WindowBudget(const ProxyOptions& options);

  // Returns the connection-level window for clients.
  static size_t ClientConnectionWindow(const ProxyOptions& options);

  // Gives the client's streams a wide initial window, so that a large request needs no extra round
  // trip. Only a limited number of clients have one, so the oldest may lose it.
  void Widen(ClientState& client);
  // Takes the wide window away if too much of the client's data is waiting for backends.
  void NarrowIfBacklogged(ClientState& client);

  FairShare& shares() { return shares_; }
  size_t max_window_bytes() const { return max_window_bytes_; }

 private:
  FairShare shares_;
  const size_t max_window_bytes_;
  const size_t wide_window_bytes_;
  const size_t max_wide_clients_;
  std::vector<std::weak_ptr<ClientState>> wide_clients_;  // Oldest first.
};

// The window of one direction of a call.
class FlowWindow {
 public:
  struct Progress {
    uint64_t consumed_bytes;  // Total that has left the window.
    size_t queued_bytes;      // Waiting for the receiver.
    size_t receiver_credit;   // See HttpSession::SendCredit().
    bool may_go_idle;  // The stream may keep its credit, and thus its reservation, indefinitely.
    absl::Duration max_round_trip = absl::InfiniteDuration();  // To the sender.
  };

  // `budget` and `client` must outlive the window. The sender may send `expected_bytes` at once.
  FlowWindow(WindowBudget* budget, const ClientState* client, size_t expected_bytes = 0)
      : budget_(*budget), client_(*client), expected_bytes_(expected_bytes) {}
  FlowWindow(const FlowWindow&) = delete;
  FlowWindow& operator=(const FlowWindow&) = delete;
  ~FlowWindow() { Reserve(0); }

  // Computes the window and passes it to `set_window`, which acts like HttpSession::SetWindow().
  void Update(const Progress& progress, MonotonicTime now,
              absl::FunctionRef<size_t(size_t)> set_window);

 private:
  // The start of the period in which the receiver's rate is being measured.
  struct Period {
    MonotonicTime time;
    uint64_t consumed_bytes;
    uint64_t granted_bytes;  // The above plus the receiver's credit.
  };

  size_t DesiredWindow(const Progress& progress, MonotonicTime now);
  bool Reserve(size_t bytes);

  WindowBudget& budget_;
  const ClientState& client_;
  const size_t expected_bytes_;
  std::optional<Period> period_;
  size_t rate_bytes_ = 0;  // The part of the window that follows the receiver's rate.
  size_t reserved_bytes_ = 0;
  bool has_reported_shortage_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_FLOW_WINDOW_H_
