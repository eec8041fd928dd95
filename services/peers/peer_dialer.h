// Schedules connection attempts to one peer. Applies the backoff, resolves the host name, and
// rotates through the peer's URLs and their addresses.
//
// Thread safety: not thread-safe. The event loop owns the dialer.
#ifndef SYNOD_SERVICES_PEERS_PEER_DIALER_H_
#define SYNOD_SERVICES_PEERS_PEER_DIALER_H_

#include <cstddef>
#include <functional>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "common/net/event_loop.h"
#include "common/net/name_lookup.h"
#include "common/net/url.h"
#include "services/peers/dialed_connection.h"

namespace synod::peers {

class PeerDialer {
 public:
  struct Callbacks {
    // Starts a connection attempt. Call Schedule() again if it fails.
    std::function<void(const DialTarget& target)> dial;
    // Called when name resolution fails or is slow. The dialer keeps trying.
    std::function<void(const absl::Status& reason)> on_lookup_failed;
  };

  PeerDialer(const LinkDeps& deps, NodeId peer, Callbacks callbacks);
  ~PeerDialer() { CancelTimer(); }

  // Replaces the URLs and returns whether they changed. If so, the pending attempt is cancelled,
  // and the next one has no backoff. `urls` must not be empty.
  bool SetUrls(std::vector<Url> urls);

  // Returns the URL of the latest attempt.
  const Url& url() const { return urls_[attempt_index_ % urls_.size()]; }

  // Schedules one attempt after the backoff, unless one is already pending.
  void Schedule();
  // Cancels the pending attempt and resets the backoff.
  void Cancel();

 private:
  void StartLookup();
  void OnLookupDone(const NameLookup::Result& addresses);
  void CancelTimer();

  const LinkDeps& deps_;
  const Callbacks callbacks_;
  std::vector<Url> urls_;
  size_t attempt_index_ = 0;
  bool attempt_pending_ = false;
  absl::Duration backoff_;  // Zero before the first attempt.
  Random random_;
  std::optional<EventLoop::TimerId> timer_;  // Backoff timer, then slow-lookup timer.
  // Not reset by Cancel(), so that a hung resolver blocks at most one thread per peer.
  std::optional<NameLookup> lookup_;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_PEER_DIALER_H_
