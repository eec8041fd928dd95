#include "common/net/name_lookup.h"

#include <thread>
#include <utility>

namespace synod {

NameLookup::Result NameLookup::SystemResolver(const std::string& host_port) {
  return Resolve(host_port, /*numeric_only=*/false);
}

NameLookup::NameLookup(EventLoop* loop, const Resolver& resolver, const std::string& host_port,
                       std::function<void(const Result&)> done)
    : scope_(loop) {
  const auto deliver = [poster = scope_.poster(), done = std::move(done)](const Result& result) {
    poster.Post([done, result] { done(result); });
  };
  if (const Result numeric = Resolve(host_port, /*numeric_only=*/true); numeric.ok()) {
    deliver(numeric);
  } else {
    std::thread([deliver, resolver, host_port] { deliver(resolver(host_port)); }).detach();
  }
}

}  // namespace synod
