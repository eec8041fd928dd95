#include "services/peers/peer_dialer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::peers {
namespace {

constexpr absl::Duration kMinBackoff = absl::Milliseconds(20);
constexpr absl::Duration kMaxBackoff = absl::Milliseconds(320);

// A lookup that takes longer than this is reported.
constexpr absl::Duration kSlowLookupThreshold = absl::Seconds(2);

}  // namespace

PeerDialer::PeerDialer(const LinkDeps& deps, NodeId peer, Callbacks callbacks)
    : deps_(deps),
      callbacks_(std::move(callbacks)),
      random_(deps.options.self.value() ^ (peer.value() << 1)) {}

bool PeerDialer::SetUrls(std::vector<Url> urls) {
  if (urls == urls_) return false;
  urls_ = std::move(urls);
  Cancel();
  lookup_.reset();
  attempt_index_ = 0;
  backoff_ = absl::ZeroDuration();
  return true;
}

void PeerDialer::Schedule() {
  if (std::exchange(attempt_pending_, true)) return;
  timer_ = deps_.loop->AddTimer(backoff_ * (0.5 + 0.5 * random_.NextDouble()),
                                [this] { StartLookup(); });
}

void PeerDialer::Cancel() {
  attempt_pending_ = false;
  backoff_ = kMinBackoff;
  CancelTimer();
}

void PeerDialer::StartLookup() {
  if (!lookup_) {
    if (backoff_ > absl::ZeroDuration()) ++attempt_index_;
    lookup_.emplace(deps_.loop, deps_.options.resolver, url().address.ToString(),
                    [this](const NameLookup::Result& addresses) { OnLookupDone(addresses); });
  }
  backoff_ = std::clamp(2 * backoff_, kMinBackoff, kMaxBackoff);
  timer_ = deps_.loop->AddTimer(kSlowLookupThreshold, [this] {
    callbacks_.on_lookup_failed(absl::UnavailableError(absl::StrCat(
        "name resolution has not finished within ", absl::FormatDuration(kSlowLookupThreshold))));
  });
}

void PeerDialer::OnLookupDone(const NameLookup::Result& addresses) {
  lookup_.reset();
  if (!std::exchange(attempt_pending_, false)) return;
  CancelTimer();
  if (addresses.ok()) {
    return callbacks_.dial(
        {url(), (*addresses)[attempt_index_ / urls_.size() % addresses->size()]});
  }
  callbacks_.on_lookup_failed(absl::UnavailableError(addresses.status().message()));
  Schedule();
}

void PeerDialer::CancelTimer() {
  if (timer_) deps_.loop->CancelTimer(*timer_);
  timer_.reset();
}

}  // namespace synod::peers
