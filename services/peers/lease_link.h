// Takes this node's questions about leases to the leader. What gathers while a call is under way
// goes together in the next, so ten thousand renewals cost few calls.
//
// Thread-safety: all methods from any thread.
#ifndef SYNOD_SERVICES_PEERS_LEASE_LINK_H_
#define SYNOD_SERVICES_PEERS_LEASE_LINK_H_

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/ids.h"
#include "common/work_pool.h"
#include "services/group/leader/lease_question.h"

namespace grpc {
class ChannelCredentials;
class ClientContext;
}  // namespace grpc

namespace synod::peers {

class LeaseLink {
 public:
  struct Options {
    ClusterId cluster;
    absl::Duration timeout;                                 // of one call
    std::shared_ptr<grpc::ChannelCredentials> credentials;  // null: without TLS
  };
  // Runs once, on the thread that asks, which must not be kept.
  using Done = std::function<void(group::LeaseAnswer)>;

  explicit LeaseLink(Options options);
  // Answers what waits with kAskAgain. Nothing may be asked any more.
  ~LeaseLink();

  // Asks the node at `leader`, a host:port. kAskAgain also when it does not answer.
  void Ask(const std::string& leader, const group::LeaseQuestion& question, Done done);

 private:
  struct Connection;

  // On the thread, as long as anybody waits.
  void AskAll();
  // Nothing when that failed.
  std::vector<group::LeaseAnswer> AskLeader(const std::string& leader,
                                            const std::vector<group::LeaseQuestion>& questions,
                                            grpc::ClientContext& context);

  const Options options_;
  std::unique_ptr<Connection> connection_;  // the thread's
  absl::Mutex mutex_;
  std::string leader_ ABSL_GUARDED_BY(mutex_);  // as named last
  std::vector<group::LeaseQuestion> questions_ ABSL_GUARDED_BY(mutex_);
  std::vector<Done> waiting_ ABSL_GUARDED_BY(mutex_);  // for the answers to these
  bool asking_ ABSL_GUARDED_BY(mutex_) = false;
  grpc::ClientContext* under_way_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  WorkPool thread_{/*threads=*/1, /*max_work=*/2};
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_LEASE_LINK_H_
