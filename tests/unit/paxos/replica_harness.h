// A test harness for a single replica. The test stands in for the other voters and the log.
#ifndef SYNOD_TESTS_UNIT_PAXOS_REPLICA_HARNESS_H_
#define SYNOD_TESTS_UNIT_PAXOS_REPLICA_HARNESS_H_

#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "services/paxos/replica.h"
#include "tests/unit/paxos/test_values.h"

namespace synod::paxos {

// Returns the recovered state of a voter in the cluster {1, 2, 3}, with voting enabled.
inline RecoveredState VoterState(Ballot promised = Ballot()) {
  RecoveredState recovered;
  recovered.may_vote = true;
  recovered.promised = promised;
  recovered.configurations = ConfigurationHistory(kThreeVoters);
  return recovered;
}

class ReplicaHarness {
 public:
  explicit ReplicaHarness(uint64_t self, RecoveredState recovered = VoterState(),
                          ReplicaOptions options = {}) {
    options.self = self_ = NodeId(self);
    replica_ = Replica::New(std::move(options), std::move(recovered));
  }

  void Receive(uint64_t from, MessageBody body) {
    replica_->Step({NodeId(from), self_, std::move(body)});
  }

  // Processes all pending Ready batches and returns the messages that the replica sent.
  std::vector<Message> ProcessReady() {
    std::vector<Message> sent;
    while (replica_->HasReady()) {
      Ready ready = replica_->TakeReady();
      for (auto* messages : {&ready.messages, &ready.messages_after_sync}) {
        for (Message& message : *messages) sent.push_back(std::move(message));
      }
      if (ready.token != 0) replica_->OnPersisted(ready.token);
    }
    return sent;
  }

  // Runs an election in which `voter` grants the pre-vote and responds with `promise`. Returns the
  // new leader's ballot.
  Ballot BecomeLeader(uint64_t voter, Promise promise) {
    while (replica_->status().role != Role::kPreVoting) replica_->Tick();
    Receive(voter, PreVoteReply{{replica_->status().promised.round + 1, self_}, true, {}, {}});
    ProcessReady();
    promise.ballot = replica_->status().promised;
    Receive(voter, std::move(promise));
    return replica_->status().promised;
  }

  Replica* operator->() { return replica_.get(); }

 private:
  NodeId self_;
  std::unique_ptr<Replica> replica_;
};

}  // namespace synod::paxos

#endif  // SYNOD_TESTS_UNIT_PAXOS_REPLICA_HARNESS_H_
