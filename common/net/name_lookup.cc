#include "common/net/name_lookup.h"

#include <thread>
#include <utility>

namespace synod {

NameLookup::Result NameLookup::SystemResolver(const std::string& host_port) {
  return Resolve(host_port, /*numeric_only=*/false);
}

NameLookup::NameLookup(EventLoop* loop, Resolver resolver, WorkPool* pool)
    : loop_(loop), resolver_(std::move(resolver)), pool_(pool), scope_(loop) {}

absl::Status NameLookup::Start(const std::string& host_port,
                               std::function<void(const Result&)> done) {
  // This object may be destroyed during the lookup, so only the task that is posted back to the
  // loop dereferences `this`. TaskScope drops that task if the object is gone.
  const auto resolve = [this, poster = scope_.poster(), resolver = resolver_, host_port, done] {
    poster.Post([this, done, result = resolver(host_port)] {
      in_progress_ = false;
      done(result);
    });
  };
  if (pool_ == nullptr) {
    std::thread(resolve).detach();
  } else {
    // The pool's destructor runs all queued tasks. To avoid delaying shutdown, skip the lookup if
    // the loop is stopping.
    const bool posted = pool_->Post([loop = loop_, resolve] {
      if (!loop->stopping()) resolve();
    });
    if (!posted) return absl::UnavailableError("too many pending DNS lookups");
  }
  in_progress_ = true;
  return absl::OkStatus();
}

}  // namespace synod
