// A minimal reference implementation of the store that keeps a full copy of the key space for every
// revision. It shares only the request types with the real store.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_
#define SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "services/kv/model/types.h"
#include "services/kv/read/changes.h"
#include "services/kv/state_machine.h"

namespace synod::kv {

class ReferenceModel {
 public:
  Result Apply(const Request& request);
  ReadResult<RangeResponse> Range(const RangeRequest& request) const;
  ReadResult<TxnResponse> ReadOnlyTxn(const TxnRequest& request) const;
  AlarmResponse AllAlarms() const;
  std::vector<Lease> Leases() const;
  std::vector<std::string> KeysOfLease(int64_t id) const;
  // Returns the changes at `revision` in order, with previous key-value pairs as etcd reports them.
  const std::vector<Change>& ChangesAt(Revision revision) const {
    return changes_[static_cast<size_t>(revision - 1)];
  }

  Revision revision() const { return static_cast<Revision>(states_.size()); }
  Revision compact_revision() const { return compact_revision_; }

 private:
  using State = std::map<std::string, KeyValue>;
  struct PendingChanges {  // Uncommitted effects of one command.
    State state;
    std::vector<Change> changes{};
    bool changed = false;
    Error error = Error::kNone;
  };

  // Returns the key-value pair as it was before the current command.
  std::optional<KeyValue> PreviousKv(const std::string& key) const;
  static std::vector<KeyValue> Select(const State& state, const std::string& key,
                                      const std::string& range_end);
  static bool EvaluateCompare(const State& state, const Compare& compare);
  RangeResponse Read(const RangeRequest& request, const State& latest_state, bool changed) const;

  PutResponse Put(const PutRequest& request, PendingChanges& pending) const;
  DeleteRangeResponse DeleteRange(const DeleteRangeRequest& request, PendingChanges& pending) const;
  RangeResponse RangeInTxn(const RangeRequest& request, PendingChanges& pending) const;
  TxnResponse Txn(const TxnRequest& request, PendingChanges& pending) const;
  AlarmResponse ApplyAlarm(const AlarmRequest& request);
  Result ApplyGrant(const LeaseGrantRequest& request);
  Result ApplyRevoke(const LeaseRevokeRequest& request);
  // Stores `pending` as the next revision if the command succeeded and changed any key.
  void Commit(PendingChanges pending);
  Error AlarmError(const Request& request) const;

  const State& committed_state() const { return states_.back(); }

  std::vector<State> states_ = {{}};                 // states_[r - 1]: the store at revision r
  std::vector<std::vector<Change>> changes_ = {{}};  // Indexed like states_.
  Revision compact_revision_ = -1;
  std::vector<Alarm> alarms_;
  std::map<int64_t, Lease> leases_;  // by ID
  int64_t last_grant_id_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_REFERENCE_MODEL_H_
