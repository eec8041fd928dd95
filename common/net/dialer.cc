#include "common/net/dialer.h"

#include <utility>

#include "common/base/check.h"

namespace synod {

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
  if (!addresses.ok()) return on_dialed_(addresses.status());
  addresses_ = *addresses;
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
