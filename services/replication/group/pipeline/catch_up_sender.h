// Serves catch-up requests from lagging members. For each request, the Paxos core adds a LearnReply
// to Ready::learn_replies, which names the member and the slots to send. This class sends the
// chosen values of those slots from the log, or offers a snapshot if the log no longer has those
// values.
//
// Log reads can be slow, so they run on a dedicated worker. If too many requests are queued, new
// ones are dropped. This is safe because a member retries when it gets no response.
//
// Thread safety: Post() is thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_CATCH_UP_SENDER_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_CATCH_UP_SENDER_H_

#include <map>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/paxos/catch_up.h"
#include "services/paxos/ready.h"
#include "services/replication/group/pipeline/applier.h"
#include "services/replication/group/pipeline/host.h"
#include "services/replication/group/runtime/mailbox.h"
#include "services/replication/group/runtime/metrics.h"
#include "services/replication/group/runtime/worker.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

class CatchUpSender {
 public:
  // All dependencies must outlive the sender.
  struct Deps {
    const storage::AcceptorLog* log;
    const Applier* applier;
    Host* host;
    GroupMetrics* metrics;
    Logger* logger;
  };

  CatchUpSender(NodeId self, const Deps& deps, std::unique_ptr<Worker> worker);

  void Start();
  void Stop() { worker_->Stop(); }

  void Post(std::vector<paxos::LearnReply> replies);

 private:
  absl::Duration RunOnce();
  // Sends as many of the requested values as the member's window allows.
  void Serve(const paxos::LearnReply& reply);
  void OnReadError(const paxos::LearnReply& reply, const absl::Status& error);
  // Sends nothing if this node has applied no slot yet. The peer then tries another member.
  void OfferSnapshot(NodeId peer);

  const NodeId self_;
  const Deps deps_;
  const std::unique_ptr<Worker> worker_;
  Mailbox<paxos::LearnReply> mailbox_;
  std::map<NodeId, paxos::CatchUpWindow> windows_;  // Used only by the worker.
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_CATCH_UP_SENDER_H_
