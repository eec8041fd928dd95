// Answers members that are behind: with chosen values out of the log, or with the offer of a
// snapshot when the log no longer has them (Ready::learn_replies).
//
// Reading takes time, so it has a worker of its own; only so many questions wait for it, since a
// member that gets no answer asks again.
//
// Thread-safety: Post from any thread.
#ifndef SYNOD_SERVICES_GROUP_SNAPSHOT_CATCH_UP_SENDER_H_
#define SYNOD_SERVICES_GROUP_SNAPSHOT_CATCH_UP_SENDER_H_

#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/group/apply/applier.h"
#include "services/group/host.h"
#include "services/group/mailbox.h"
#include "services/group/metrics.h"
#include "services/group/worker.h"
#include "services/paxos/ready.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

class CatchUpSender {
 public:
  // Outlive the teacher.
  struct Deps {
    const storage::AcceptorLog* log;
    const Applier* applier;
    Host* host;
    GroupMetrics* metrics;
    Logger* logger;
  };

  CatchUpSender(GroupId group, NodeId self, const Deps& deps, std::unique_ptr<Worker> worker);

  void Start();
  void Stop() { worker_->Stop(); }

  void Post(std::vector<paxos::LearnReply> replies);

 private:
  absl::Duration RunOnce();
  void SendReply(const paxos::LearnReply& reply);

  const GroupId group_;
  const NodeId self_;
  const Deps deps_;
  const std::unique_ptr<Worker> worker_;
  Mailbox<paxos::LearnReply> mailbox_;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_SNAPSHOT_CATCH_UP_SENDER_H_
