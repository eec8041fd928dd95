// A Replica that delegates every call to another replica. Tests override the methods that they need
// to intercept.
#ifndef SYNOD_TESTS_SUPPORT_FORWARDING_REPLICA_H_
#define SYNOD_TESTS_SUPPORT_FORWARDING_REPLICA_H_

#include <memory>
#include <utility>
#include <vector>

#include "services/paxos/replica.h"

namespace synod::testing {

class ForwardingReplica : public paxos::Replica {
 public:
  explicit ForwardingReplica(std::unique_ptr<Replica> core) : core_(std::move(core)) {}

  void Step(paxos::Message message) override { core_->Step(std::move(message)); }
  void Tick() override { core_->Tick(); }
  void OnPeerDown(NodeId peer) override { core_->OnPeerDown(peer); }
  paxos::Admission Propose(paxos::Command command) override {
    return core_->Propose(std::move(command));
  }
  void SetRejectCommands(bool reject) override { core_->SetRejectCommands(reject); }
  void SetFitToLead(bool is_fit) override { core_->SetFitToLead(is_fit); }
  void TransferLeadership(NodeId to) override { core_->TransferLeadership(to); }
  paxos::Admission Read(uint64_t read_id) override { return core_->Read(read_id); }
  void CancelReads() override { core_->CancelReads(); }
  void OnPersisted(paxos::PersistToken token) override { core_->OnPersisted(token); }
  void OnApplied(Slot durable_slot) override { core_->OnApplied(durable_slot); }
  void OnSnapshotInstalled(Slot slot, paxos::ConfigurationHistory configurations) override {
    core_->OnSnapshotInstalled(slot, std::move(configurations));
  }
  void OnSnapshotFetchFailed() override { core_->OnSnapshotFetchFailed(); }
  bool HasReady() const override { return core_->HasReady(); }
  paxos::Ready TakeReady() override { return core_->TakeReady(); }
  paxos::ReplicaStatus status() const override { return core_->status(); }
  std::vector<paxos::MemberProgress> progress() const override { return core_->progress(); }
  Slot truncated_through() const override { return core_->truncated_through(); }

 protected:
  const std::unique_ptr<Replica> core_;
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_FORWARDING_REPLICA_H_
