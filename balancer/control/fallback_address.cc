#include "balancer/control/fallback_address.h"

#include <chrono>
#include <thread>
#include <utility>

#include "absl/time/time.h"
#include "common/net/socket.h"
#include "common/thread/thread.h"

namespace synod::balancer {

FallbackAddress::FallbackAddress(std::string host_port, std::shared_ptr<AddressMemory> memory)
    : host_port_(std::move(host_port)), memory_(std::move(memory)) {
  if (Resolve(host_port_, /*numeric_only=*/true).ok()) memory_ = nullptr;
}

bool FallbackAddress::Update(bool is_connected, MonotonicTime now) {
  constexpr absl::Duration kConnectedInterval = absl::Seconds(30);
  constexpr absl::Duration kDisconnectedInterval = absl::Seconds(1);
  if (memory_ == nullptr) return false;

  if (!lookup_.valid()) {
    if (now < last_lookup_time_ + (is_connected ? kConnectedInterval : kDisconnectedInterval))
      return false;
    // A lookup cannot be interrupted, so its thread must not delay the end of the monitor.
    const auto result = std::make_shared<std::promise<AddressMemory::Result>>();
    std::future<AddressMemory::Result> lookup = result->get_future();
    std::thread thread = TryStartThread("resolver", [result, memory = memory_, name = host_port_] {
      result->set_value(memory->Lookup(name));
    });
    if (!thread.joinable()) return false;  // The next call tries again.
    thread.detach();
    lookup_ = std::move(lookup);
  }
  if (lookup_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return false;

  const AddressMemory::Result result = lookup_.get();
  last_lookup_time_ = now;
  if (is_connected) return false;
  std::string next;
  if (result.is_remembered)
    next = (*result.addresses)[next_index_++ % result.addresses->size()].ToString();
  return std::exchange(address_, next) != next;
}

}  // namespace synod::balancer
