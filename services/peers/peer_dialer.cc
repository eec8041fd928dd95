#include "services/peers/peer_dialer.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/time.h"

namespace synod::peers {
namespace {

constexpr absl::Duration kMinBackoff = absl::Milliseconds(20);
constexpr absl::Duration kMaxBackoff = absl::Milliseconds(320);

// A DNS lookup that takes longer than this is reported through `on_failed`.
constexpr absl::Duration kSlowLookupThreshold = absl::Seconds(2);

}  // namespace

PeerDialer::PeerDialer(const LinkDeps& deps, NodeId peer, Callbacks callbacks)
    : deps_(deps),
      callbacks_(std::move(callbacks)),
      backoff_(kMinBackoff, kMaxBackoff),
      random_(deps.options.self.value() ^ (peer.value() << 1)) {}

bool PeerDialer::SetUrls(std::vector<Url> urls) {
  if (urls == urls_) return false;
  urls_ = std::move(urls);
  CancelTimer();
  dialers_.clear();
  for (const Url& peer_url : urls_) {
    DialerOptions options = PeerPortDialerOptions(peer_url, deps_.options.client_tls.get());
    options.resolver = deps_.options.resolver;
    dialers_.push_back(std::make_unique<Dialer>(
        deps_.loop, std::move(options),
        [this](Dialer::Result transport) { OnDialed(std::move(transport)); }));
  }
  url_index_ = 0;
  backoff_.Reset();
  return true;
}

void PeerDialer::Schedule() {
  if (timer_ || urls_.empty()) return;
  timer_ = deps_.loop->AddTimer(backoff_.delay() * (0.5 + 0.5 * random_.NextDouble()),
                                [this] { Dial(); });
}

void PeerDialer::Redial() {
  if (deps_.loop->now() - last_attempt_time_ >= kMaxBackoff) backoff_.Reset();
  Schedule();
}

void PeerDialer::Cancel() {
  CancelTimer();
  for (const auto& dialer : dialers_) dialer->Cancel();
  // Restart at the minimum delay. Only SetUrls() and Redial() allow an immediate attempt.
  backoff_.Reset();
  backoff_.Increase();
}

void PeerDialer::Dial() {
  // Do not move on to the next URL while the DNS lookup for this URL is still running. This way, a
  // hung resolver ties up at most one thread per peer.
  const bool is_first_attempt = backoff_.delay() == absl::ZeroDuration();
  if (!is_first_attempt && !dialers_[url_index_]->is_resolving()) {
    url_index_ = (url_index_ + 1) % urls_.size();
  }
  backoff_.Increase();
  last_attempt_time_ = deps_.loop->now();
  timer_ = deps_.loop->AddTimer(kSlowLookupThreshold, [this] {
    callbacks_.on_failed(absl::UnavailableError(absl::StrCat(
        "name resolution has not finished within ", absl::FormatDuration(kSlowLookupThreshold))));
  });
  dialers_[url_index_]->Dial();
}

void PeerDialer::OnDialed(Dialer::Result transport) {
  CancelTimer();
  if (transport.ok()) return callbacks_.on_dialed({url(), *std::move(transport)});
  callbacks_.on_failed(absl::UnavailableError(transport.status().message()));
  Schedule();
}

void PeerDialer::CancelTimer() {
  if (timer_) deps_.loop->CancelTimer(*timer_);
  timer_.reset();
}

}  // namespace synod::peers
