// Remembers the addresses of host names for several threads, so that a server stays reachable
// during a DNS outage. No error of a lookup proves that a name is gone: with some modules in
// nsswitch.conf, a failing name server is reported like an unknown name.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_NET_ADDRESS_MEMORY_H_
#define SYNOD_COMMON_NET_ADDRESS_MEMORY_H_

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/net/dialer.h"
#include "common/net/socket.h"

namespace synod {

class AddressMemory {
 public:
  struct Result {
    NameLookup::Result addresses;
    bool is_remembered = false;  // The lookup failed, and `addresses` are from an earlier one.
  };

  explicit AddressMemory(NameLookup::Resolver resolver = NameLookup::SystemResolver)
      : resolver_(std::move(resolver)) {}

  // Looks up `host_port`, which may block. Fails only if no lookup of it has succeeded before.
  Result Lookup(const std::string& host_port);

  // Discards the addresses of `host_port`, because another server may take them over.
  void Forget(const std::string& host_port);

 private:
  const NameLookup::Resolver resolver_;
  absl::Mutex mutex_;
  std::map<std::string, std::vector<SocketAddress>> addresses_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_ADDRESS_MEMORY_H_
