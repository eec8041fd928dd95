// Schedules connection attempts to one peer. Waits for a jittered backoff before each attempt, and
// rotates through the peer's URLs. Each URL has its own Dialer (common/net/dialer.h), which
// resolves the host name and tries the host's addresses in turn.
//
// Thread safety: not thread-safe. Use it only on the event loop's thread.
#ifndef SYNOD_SERVICES_PEERS_PEER_DIALER_H_
#define SYNOD_SERVICES_PEERS_PEER_DIALER_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "common/net/backoff.h"
#include "common/net/dialer.h"
#include "common/net/event_loop.h"
#include "common/net/url.h"
#include "services/peers/dialed_connection.h"

namespace synod::peers {

class PeerDialer {
 public:
  struct Callbacks {
    // Called with the new transport. The callback should start the handshake. If the handshake
    // fails, the owner must call Schedule() again.
    std::function<void(DialedTransport dialed)> on_dialed;
    // Called when a DNS lookup fails or is slow, or when a connection attempt fails immediately.
    // The PeerDialer keeps trying.
    std::function<void(const absl::Status& reason)> on_failed;
  };

  PeerDialer(const LinkDeps& deps, NodeId peer, Callbacks callbacks);
  ~PeerDialer() { CancelTimer(); }

  // Replaces the URLs and returns whether they changed. If they did, the pending attempt is
  // canceled, and the next attempt starts without a backoff delay. If `urls` is empty, no further
  // attempts are made.
  bool SetUrls(std::vector<Url> urls);

  // Returns the URL of the latest attempt.
  const Url& url() const { return urls_[url_index_]; }

  // Schedules a connection attempt after the backoff delay, unless an attempt is already pending.
  void Schedule();
  // Like Schedule(), for use when an open connection has ended. Skips the delay unless the previous
  // attempt was recent, so that connections that keep ending cannot cause a busy loop.
  void Redial();
  // Cancels the pending attempt and resets the backoff.
  void Cancel();

 private:
  void Dial();
  void OnDialed(Dialer::Result transport);
  void CancelTimer();

  const LinkDeps& deps_;
  const Callbacks callbacks_;
  std::vector<Url> urls_;
  std::vector<std::unique_ptr<Dialer>> dialers_;  // One for each URL.
  size_t url_index_ = 0;
  Backoff backoff_;  // The delay is zero before the first attempt.
  Random random_;
  MonotonicTime last_attempt_time_ = MonotonicTime::InfinitePast();
  // Set while an attempt is pending. The timer is used first for the backoff delay and then to
  // detect a slow DNS lookup.
  std::optional<EventLoop::TimerId> timer_;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_PEER_DIALER_H_
