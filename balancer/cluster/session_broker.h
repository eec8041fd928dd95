// Provides the writes of one worker with session slots (see common/etcd/session_write.h).
//
// A session belongs to a user, and the balancer has no credentials of its own for that user. The
// broker therefore uses the credentials of a waiting write, first to find out who the user is and
// then to open a session. Both results are cached, so most writes get a slot immediately.
//
// The broker also sends the only other call that the balancer makes with a client's credentials:
// the transaction that withdraws the key of a Lock or Campaign call (see queued_key.h).
//
// Not thread-safe. Each broker belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_SESSION_BROKER_H_
#define SYNOD_BALANCER_CLUSTER_SESSION_BROKER_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/statusor.h"
#include "balancer/cluster/stages/cluster_stages.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

struct PoolContext;

class SessionBroker {
 public:
  using Waiter = SessionStage;

  explicit SessionBroker(PoolContext* context);
  ~SessionBroker();

  // See SessionSource. The write gets no slot if the cluster rejects the request to open a session
  // for its credentials, or if all sessions are full. While the cluster has no quorum, the wait
  // lasts until Cancel(). Long-lived writes have separate sessions, because a session retains all
  // results that are newer than its oldest incomplete write.
  void Acquire(Waiter* waiter);
  // Does nothing if `waiter` is not waiting.
  void Cancel(Waiter* waiter);

  // Discards the cached user of the credentials in `headers`. The user changes when authentication
  // is enabled or disabled.
  void ForgetUser(const HeaderList& headers);

  // Sends `txn`, an idempotent TxnRequest with gRPC framing, with the credentials of `call`, and
  // ignores the result. Retries for a limited time. Does nothing if too many calls are pending.
  void SendWithdrawal(const CallStateMachine& call, const ClusterStages& stages, std::string txn);
  // Cancels the withdrawals and other requests without waiters. Must be called when the balancer
  // switches to another cluster, whose revisions are unrelated.
  void CancelUnawaitedRequests();

 private:
  struct Request;
  struct Wait {
    Request* request;
    std::list<Waiter*>::iterator position;  // In the list of `request`.
  };

  // Adds `waiter` to the request for `method` and `subject`, and starts that request if necessary.
  void Await(Waiter* waiter, etcd::Method method, const std::string& subject);
  void OnRequestDone(Request& request, const absl::StatusOr<std::string>& response);
  bool RecordResponse(const Request& request, const std::string& response);
  void Remove(Request& request);

  PoolContext& context_;
  absl::flat_hash_map<std::string, std::string> users_;  // Keyed by credentials.
  size_t users_bytes_ = 0;                               // Bytes added since users_ was last empty.
  // Indexed by user and then by is_long_lived().
  absl::flat_hash_map<std::string, std::array<SessionPool, 2>> pools_;
  absl::flat_hash_map<std::string, std::unique_ptr<Request>> requests_;
  absl::flat_hash_map<const Waiter*, Wait> waits_;
  uint64_t withdrawals_sent_ = 0;
  // A request may finish in one of its own callbacks, so a timer deletes it later.
  std::vector<std::unique_ptr<Request>> finished_requests_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SESSION_BROKER_H_
