// Keeps a backend with a host name reachable for its monitor during a DNS outage.
//
// A gRPC channel resolves its target itself, and a new channel knows no earlier result. This class
// therefore looks up the name in the background too. While those lookups fail, it supplies one of
// the last known addresses as the target.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_FALLBACK_ADDRESS_H_
#define SYNOD_BALANCER_CONTROL_FALLBACK_ADDRESS_H_

#include <cstddef>
#include <future>
#include <memory>
#include <string>

#include "common/base/monotonic_time.h"
#include "common/net/address_memory.h"

namespace synod::balancer {

class FallbackAddress {
 public:
  // Never looks anything up if `memory` is null or the host of `host_port` is an IP address.
  FallbackAddress(std::string host_port, std::shared_ptr<AddressMemory> memory);

  // Must be called periodically, and never blocks. Returns true if the monitor must reconnect,
  // because address() has changed. That happens only while the backend is not connected.
  bool Update(bool is_connected, MonotonicTime now);

  // Returns the numeric host:port to connect to, or an empty string to use the name.
  const std::string& address() const { return address_; }

 private:
  const std::string host_port_;
  std::shared_ptr<AddressMemory> memory_;
  std::future<AddressMemory::Result> lookup_;
  MonotonicTime last_lookup_time_ = MonotonicTime::InfinitePast();
  size_t next_index_ = 0;  // Used modulo the number of addresses.
  std::string address_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_FALLBACK_ADDRESS_H_
