// A simple model of etcd's key-value semantics. The unit tests, the simulator and the
// linearizability checker compare the real state machine with this model. Apart from value types,
// the model shares no code with the state machine. The model also uses no storage engine or
// encoding.
//
// The model covers ranges, puts, deletes, transactions, compactions, alarms, leases, request IDs
// and deduplication sessions. It does not cover authentication, size limits or the remaining TTLs
// of leases. Requests must be valid (services/store/kv/command/validate.h).
//
// This class is a thread-compatible value type. Copying it and calling digest() must stay cheap,
// because the linearizability checker does both at every step of its search.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_
#define SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/state_machine.h"
#include "tests/support/model/key_space.h"
#include "tests/support/model/request_id_model.h"
#include "tests/support/model/session_model.h"

namespace synod::kv {

class ReferenceModel {
 public:
  ReferenceModel() : ReferenceModel(DedupLimits()) {}
  explicit ReferenceModel(const DedupLimits& limits) : request_ids_(limits), sessions_(limits) {}

  // If the commands use sessions, this method must be called before the commands of each log slot.
  void BeginLogSlot() { sessions_.BeginLogSlot(); }

  // Applies a command. `request` must not be an AuthRequest.
  Result Apply(const Request& request, const CommandHeader& header = {});

  // The following methods mirror those of ReadView.
  ReadResult<RangeResponse> Range(const RangeRequest& request) const;
  ReadResult<TxnResponse> ReadOnlyTxn(const TxnRequest& request) const;
  AlarmResponse AllAlarms() const;
  std::vector<Lease> Leases() const;
  std::vector<std::string> KeysOfLease(int64_t id) const;

  // Evaluates `request` as of `read_revision`, even if that revision has been compacted. Ignores
  // `request.revision`.
  RangeResponse RangeAt(const RangeRequest& request, Revision read_revision) const;

  // Returns the changes made at a revision, in order, even if that revision has been compacted.
  std::vector<Change> ChangesAt(Revision change_revision) const {
    return keys_.ChangesAt(change_revision);
  }

  // Lets one model hold the keys of several shards. The following commands must not access a key
  // that has changed after `revision`.
  void set_revision(Revision revision) { revision_ = revision; }

  Revision revision() const { return revision_; }
  Revision compact_revision() const { return compact_revision_; }

  // Returns a hash that covers the compaction revision and the history of all keys. The hash does
  // not cover leases, alarms, request IDs or sessions.
  uint64_t digest() const { return keys_.digest() + static_cast<uint64_t>(compact_revision_); }

 private:
  // The revision assigned to the current command's writes. Apply() advances `revision_` afterward.
  Revision write_revision() const { return revision_ + 1; }

  Error CheckAlarms(const Request& request) const;

  // The following methods fill in `response` if they succeed. If they fail, they change nothing.
  Error Execute(const Request& request, const CommandHeader& header, Response& response);
  Error Put(const PutRequest& request, PutResponse& response);
  Error DeleteRange(const DeleteRangeRequest& request, DeleteRangeResponse& response);
  Error Txn(const TxnRequest& request, TxnResponse& response);
  Error ExecuteInTxn(const Operation& operation, OperationResponse& response);
  Error RangeInTxn(const RangeRequest& request, RangeResponse& response) const;
  Error Compact(const CompactRequest& request);
  Error ChangeAlarm(const AlarmRequest& request, AlarmResponse& response);
  Error GrantLease(const LeaseGrantRequest& request, LeaseGrantResponse& response);
  Error RevokeLease(const LeaseRevokeRequest& request, const CommandHeader& header,
                    LeaseRevokeResponse& response);
  Error CheckpointLeases(const CommandHeader& header);

  KeySpace keys_;
  Revision revision_ = 1;
  Revision compact_revision_ = -1;
  std::set<Alarm> alarms_;
  std::map<int64_t, Lease> leases_;           // Keyed by lease ID.
  int64_t last_grant_id_ = 0;                 // Distinguishes grants of the same lease ID.
  std::pair<uint64_t, NodeId> lease_ballot_;  // Ballot of the leader that manages the leases.
  RequestIdModel request_ids_;
  SessionModel sessions_;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_
