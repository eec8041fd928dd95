#include "balancer/proxy/flow_window.h"

#include <algorithm>
#include <bit>

namespace synod::balancer {
namespace {

// The window covers kRateFactor times what the receiver reads in kRatePeriod. A transfer that is
// limited by its window thus grows by that factor per round trip, however long a round trip is.
constexpr absl::Duration kRatePeriod = absl::Milliseconds(250);
constexpr size_t kRateFactor = 4;

// A window is never larger than a link of this speed needs, plus kLocalWindowBytes.
constexpr double kMaxBytesPerSecond = 1e9;
constexpr size_t kLocalWindowBytes = 512 << 10;

// One stream reserves at most this fraction of the free memory.
constexpr size_t kFreeMemoryDivisor = 8;

// If memory permits, the window holds the largest request that etcd accepts by default.
size_t WideWindow(const ProxyOptions& options) {
  return std::clamp<size_t>(std::min(options.buffer_memory_bytes / 32, options.max_window_bytes),
                            kInitialWindowBytes, 2 << 20);
}

// Reservations are powers of two, so that they rarely change.
size_t ReservationFor(size_t window) {
  return window <= kInitialWindowBytes
             ? 0
             : std::bit_ceil(std::max(window - kInitialWindowBytes, kMinWindowBytes));
}

void Narrow(ClientState& client) {
  client.has_wide_window = false;
  client.connection().session().SetInitialWindow(kInitialWindowBytes);
}

}  // namespace

WindowBudget::WindowBudget(const ProxyOptions& options)
    : shares_(options.buffer_memory_bytes / 2),
      max_window_bytes_(options.max_window_bytes),
      wide_window_bytes_(WideWindow(options)),
      max_wide_clients_(options.buffer_memory_bytes / (kFreeMemoryDivisor * wide_window_bytes_)) {}

size_t WindowBudget::ClientConnectionWindow(const ProxyOptions& options) {
  return std::min(2 * options.max_window_bytes, options.buffer_memory_bytes / 8);
}

void WindowBudget::Widen(ClientState& client) {
  if (client.has_wide_window || client.queued_request_bytes > wide_window_bytes_ ||
      client.connection().free_memory_bytes() / kFreeMemoryDivisor < wide_window_bytes_) {
    return;
  }
  std::erase_if(wide_clients_, [](const auto& other) {
    return other.expired() || !other.lock()->has_wide_window;
  });
  if (wide_clients_.size() >= std::max<size_t>(max_wide_clients_, 1))
    Narrow(*wide_clients_.front().lock());
  wide_clients_.push_back(client.weak_from_this());
  client.has_wide_window = true;
  client.connection().session().SetInitialWindow(wide_window_bytes_);
}

void WindowBudget::NarrowIfBacklogged(ClientState& client) {
  if (client.has_wide_window &&
      client.queued_request_bytes >
          std::min(2 * wide_window_bytes_,
                   client.connection().free_memory_bytes() / kFreeMemoryDivisor)) {
    Narrow(client);
  }
}

size_t FlowWindow::DesiredWindow(const Progress& progress, MonotonicTime now) {
  const Period current{now, progress.consumed_bytes,
                       progress.consumed_bytes + progress.receiver_credit};
  // The count of consumed bytes restarts with each attempt.
  if (!period_ || current.consumed_bytes < period_->consumed_bytes) period_ = current;
  // A stalled receiver still accepts one window of data, but only a reading one grants more.
  const size_t consumed = current.consumed_bytes - period_->consumed_bytes;
  const size_t read = std::min<size_t>(
      consumed, current.granted_bytes - std::min(current.granted_bytes, period_->granted_bytes));
  if (now - period_->time >= kRatePeriod) {
    rate_bytes_ = std::min(rate_bytes_, kRateFactor * read);
    period_ = current;
  } else if (progress.queued_bytes == 0) {  // Otherwise, the window is not the bottleneck.
    rate_bytes_ = std::max(rate_bytes_, kRateFactor * read);
  }
  // A trickle of small messages has no use for a receiver's large window.
  const size_t credit =
      consumed >= kMinWindowBytes
          ? progress.receiver_credit
          : std::min(progress.receiver_credit, kInitialWindowBytes - kMinWindowBytes);
  const size_t expected =
      expected_bytes_ - std::min<size_t>(expected_bytes_, current.consumed_bytes);
  const auto link_bytes =
      kLocalWindowBytes +
      static_cast<size_t>(kMaxBytesPerSecond *
                          std::min(absl::ToDoubleSeconds(progress.max_round_trip), 1.));
  return std::min({kMinWindowBytes + std::max(credit + rate_bytes_, expected), link_bytes,
                   budget_.max_window_bytes()});
}

void FlowWindow::Update(const Progress& progress, MonotonicTime now,
                        absl::FunctionRef<size_t(size_t)> set_window) {
  const size_t desired = DesiredWindow(progress, now);
  const FairShare& shares = budget_.shares();
  const size_t capacity = shares.free() + shares.used();
  size_t free = shares.free() + reserved_bytes_;
  if (progress.may_go_idle) free -= std::min(free, capacity / 3);  // Leaves room for unary calls.
  free = std::min(free, client_.connection().free_memory_bytes());
  size_t extra = std::min(ReservationFor(desired), std::bit_floor(free / kFreeMemoryDivisor));
  while (extra > reserved_bytes_ && !Reserve(extra))
    extra = extra > kMinWindowBytes ? extra / 2 : 0;

  const size_t window = std::min(desired, kInitialWindowBytes + extra);
  const bool is_shortage = window < desired && free < capacity / 4;
  if (is_shortage && !has_reported_shortage_)
    client_.connection().RecordLimit(Limit::kWindowMemory);
  has_reported_shortage_ |= is_shortage;
  // Credit that the sender already has cannot be revoked, so it stays reserved.
  Reserve(std::min(reserved_bytes_, ReservationFor(std::max(window, set_window(window)))));
}

bool FlowWindow::Reserve(size_t bytes) {
  if (bytes != reserved_bytes_ && !budget_.shares().Resize(client_.id(), reserved_bytes_, bytes))
    return false;
  reserved_bytes_ = bytes;
  return true;
}

}  // namespace synod::balancer
