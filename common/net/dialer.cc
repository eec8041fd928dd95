#include "common/net/dialer.h"

#include <thread>
#include <utility>

#include "common/base/check.h"
#include "common/thread/thread.h"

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
    std::thread thread = TryStartThread("resolver", resolve);
    if (!thread.joinable())
      return absl::UnavailableError("cannot start a thread for a DNS lookup; raise ulimit -u");
    thread.detach();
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

Dialer::Dialer(EventLoop* loop, DialerOptions options, std::function<void(Result)> on_dialed)
    : options_(std::move(options)),
      on_dialed_(std::move(on_dialed)),
      lookup_(loop, options_.resolver, options_.resolver_pool) {}

void Dialer::Dial() {
  if (!lookup_.in_progress()) {
    const NameLookup::Result numeric_addresses = Resolve(options_.host_port, /*numeric_only=*/true);
    if (numeric_addresses.ok()) return FinishAttempt(numeric_addresses);
    const absl::Status start_status =
        lookup_.Start(options_.host_port,
                      [this](const NameLookup::Result& addresses) { OnLookupDone(addresses); });
    if (!start_status.ok()) return on_dialed_(start_status);
  }
  ++pending_attempts_;
}

void Dialer::OnLookupDone(const NameLookup::Result& addresses) {
  // `on_dialed_` may cancel the remaining attempts. It may also start new attempts, which must wait
  // for the next lookup.
  for (int remaining = pending_attempts_; remaining > 0 && pending_attempts_ > 0; --remaining) {
    --pending_attempts_;
    FinishAttempt(addresses);
  }
}

void Dialer::FinishAttempt(const NameLookup::Result& addresses) {
  if (addresses.ok()) {
    addresses_ = *addresses;
  } else if (addresses_.empty() || !options_.reuses_addresses) {
    return on_dialed_(addresses.status());
  }
  DialNextAddress();
}

void Dialer::DialNextAddress() {
  SYNOD_CHECK(!addresses_.empty()) << "host_port=" << options_.host_port;
  const absl::StatusOr<int> fd =
      options_.connect(addresses_[next_address_index_++ % addresses_.size()]);
  if (!fd.ok()) return on_dialed_(fd.status());
  on_dialed_(std::make_unique<Transport>(
      *fd,
      options_.tls == nullptr ? nullptr : options_.tls->Connect(*fd, options_.tls_server_name)));
}

bool Dialer::RecordFailure() {
  ++consecutive_failures_;
  return !addresses_.empty() && consecutive_failures_ % addresses_.size() != 0;
}

}  // namespace synod
