// The link to one peer. It keeps one connection open and queues Paxos messages for the peer. Either
// side may have dialed the connection.
//
// While there is no connection, both members keep dialing. When a new connection completes its
// handshake, it replaces any existing one. The peer would not have dialed if the old connection
// still worked. If both members dial at once, the member with the higher ID abandons its attempt
// when it receives the other member's Hello message.
//
// Messages are dropped while there is no connection, because they would be stale by the time the
// peer reconnects.
//
// Thread safety: Send(), Flush() and traffic() are thread-safe. All other methods must be called on
// the event loop.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_LINK_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_LINK_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/backoff.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "common/net/dialer.h"
#include "common/net/event_loop.h"
#include "common/net/task_scope.h"
#include "common/net/url.h"
#include "services/paxos/message.h"
#include "services/replication/peers/dialed_connection.h"
#include "services/replication/peers/peer_connection.h"

namespace synod::peers {

// Schedules connection attempts to one peer. Waits for a jittered backoff before each attempt, and
// rotates through the peer's URLs. Each URL has its own Dialer (common/net/dialer.h), which
// resolves the host name and tries the host's addresses in turn.
//
// Thread safety: not thread-safe. Use it only on the event loop's thread.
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

// Reports the status of a peer link. A report is made whenever the link goes up or down, or fails
// for a new reason. A failure that recurs on each connection attempt is not reported again.
//
// Thread safety: not thread-safe.
class LinkReporter {
 public:
  // Minimum interval between two reports of the same failure reason. A peer may have two addresses
  // that fail for different reasons. Without this limit, the alternating reasons would cause a
  // report on every attempt.
  static constexpr absl::Duration kRepeatInterval = absl::Seconds(30);

  explicit LinkReporter(std::function<void(const absl::Status&)> report)
      : report_(std::move(report)) {}

  // `status` is OK when the link is up.
  void Update(const absl::Status& status, MonotonicTime now) {
    if (!report_ || last_reported_status_ == status) return;
    std::erase_if(failure_report_times_, [&](const auto& entry) {
      return status.ok() || now - entry.second >= kRepeatInterval;
    });
    if (!status.ok() && !failure_report_times_.emplace(status.ToString(), now).second) return;
    last_reported_status_ = status;
    report_(status);
  }

  // Ignores all further updates.
  void Stop() { report_ = nullptr; }

 private:
  std::function<void(const absl::Status&)> report_;
  std::optional<absl::Status> last_reported_status_;
  // When each recent failure was reported, keyed by its status text. Cleared when the link comes
  // up.
  std::map<std::string, MonotonicTime> failure_report_times_;
};

class PeerLink final : public EventLoop::Handler, public PeerConnection::Observer {
 public:
  PeerLink(const LinkDeps& deps, NodeId peer);

  // Sets the URLs to dial, and starts dialing unless a connection is open.
  void SetUrls(std::vector<Url> urls);

  // Takes ownership of an inbound connection. The peer's Hello message must have been accepted, and
  // the connection's observer must be this link.
  void Accept(std::unique_ptr<PeerConnection> connection);

  // Returns the open connection, or null if there is none.
  PeerConnection* connection() const { return open_connection_.get(); }

  // Queues the message, or drops it when there is no connection or the queue is full.
  void Send(paxos::Message message);
  // Schedules the queued messages to be written at the end of the loop iteration.
  void Flush();

  PeerTraffic traffic() const { return {sent_bytes_, received_bytes_, dropped_messages_}; }

  // Called when the peer is no longer a member. The link stops dialing and stops reporting status
  // changes. The connection stays open so that outstanding responses can be delivered. For example,
  // the peer may have requested its own removal.
  void Retire();
  // Closes all connections without reporting a status change. The caller must then delete the link
  // with EventLoop::DeleteLater.
  void Close(const absl::Status& reason);

 private:
  void OnOpen(PeerConnection* connection) override;
  void OnDrained() override;
  void OnEnvelopeSent(size_t bytes) override { sent_bytes_ += bytes; }
  void OnEnvelopeReceived(size_t bytes) override { received_bytes_ += bytes; }
  void OnClosed(PeerConnection* connection, const absl::Status& reason) override;
  void OnFlush() override;

  void OnDialed(DialedTransport dialed);
  void OnDialFailed(const absl::Status& reason);
  // Closes and deletes a connection that has been detached from the link.
  void Discard(std::unique_ptr<PeerConnection> connection, const absl::Status& reason);
  void StopConnecting();
  void SetQueueOpen(bool open);  // While the queue is closed, Send() drops messages.
  std::vector<paxos::Message> TakeBatch();

  const LinkDeps& deps_;
  const NodeId peer_;
  LinkReporter reporter_;  // Reports the link's status changes.
  PeerDialer dialer_;
  std::unique_ptr<PeerConnection> open_connection_;
  // The outbound connection whose handshake is in progress. Null while open_connection_ is set.
  std::unique_ptr<PeerConnection> dialing_connection_;
  std::unique_ptr<PeerConnection> accepting_connection_;  // Inbound, still in its handshake.
  bool awaiting_drain_ = false;      // Whether sending is paused until OnDrained().
  bool is_connection_lost_ = false;  // If true, the next failed dial reports the peer as down.
  bool is_retired_ = false;

  std::atomic<uint64_t> sent_bytes_{0};
  std::atomic<uint64_t> received_bytes_{0};
  std::atomic<uint64_t> dropped_messages_{0};

  absl::Mutex mutex_;
  bool queue_open_ ABSL_GUARDED_BY(mutex_) = false;
  std::deque<paxos::Message> queue_ ABSL_GUARDED_BY(mutex_);
  size_t queued_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::atomic<bool> flush_scheduled_{false};
  TaskScope scope_;  // Keeps posted tasks from running after the link is destroyed.
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_LINK_H_
