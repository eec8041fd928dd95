// Base class of Lock and Campaign. The call joins the queue of candidates for a lock or an election
// and responds when it reaches the front.
//
// Invariants:
//   1. The call succeeds only if its key exists and no older key does. Both are checked at a single
//      revision that is not older than the end of the wait.
//   2. If the call fails or its client disconnects, its key is deleted, because an orphaned key
//      would block the other candidates. If the cluster is unreachable, the key is deleted when its
//      lease expires.
//   3. As an exception, a key is never deleted if another call of the same session may hold it.
//      This is the case if a later call has overwritten the key, or if an earlier call created the
//      key and the key is now first in the queue.
//
// Thread safety: same as WaitingCall.
#ifndef SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_
#define SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "services/api/locks/candidates.h"
#include "services/api/locks/waiting_call.h"
#include "services/kv/model/types.h"

namespace synod::api {

class CandidateCall : public WaitingCall {
 public:
  using WaitingCall::WaitingCall;

 protected:
  // Joins the queue for `name`. As in etcd, calls with the same name and lease share a key. If
  // `lease` is 0, a lease with a TTL of 60 seconds is granted. If `value` is set, it is written
  // even if the key exists. Otherwise a new key is empty and an existing key keeps its value.
  // Eventually calls OnGranted() or Fail().
  void Enqueue(const std::string& name, int64_t lease, std::optional<std::string> value);

  // Called when the candidate is first in the queue. `revision` is the store revision at which its
  // position was checked.
  virtual void OnGranted(kv::Revision revision) = 0;
  // Returns the error to report if the key is deleted during the wait, typically by lease expiry.
  virtual absl::Status SessionExpiredError() const = 0;

  // create_revision() is the key's creation revision. enqueue_revision() is the store revision
  // after this call wrote the key.
  const std::string& key() const { return key_; }
  int64_t lease() const { return lease_; }
  kv::Revision create_revision() const { return create_revision_; }
  kv::Revision enqueue_revision() const { return enqueue_revision_; }

  void Fail(const absl::Status& status) final;

 private:
  kv::TxnRequest BuildEnqueueTxn();
  void OnApplied(kv::Result result) final;
  void Read(const kv::ReadView& view) final;
  kv::RequiredAccess RequiredAccess() const final { return candidates_->RequiredAccess(); }
  void OnChanged(const std::string& events) final;
  void Withdraw();
  // Returns whether an earlier call created the key.
  bool shares_key() const { return create_revision_ != enqueue_revision_; }

  std::optional<CandidateRange> candidates_;
  std::optional<std::string> value_;
  std::string key_;
  int64_t lease_ = 0;
  kv::Revision enqueue_revision_ = 0;
  kv::Revision create_revision_ = 0;         // 0 if this call has no key to delete.
  std::optional<kv::KeyValue> predecessor_;  // As of the most recent read.
  std::optional<absl::Status> failure_;      // Status to return after withdrawing.
  int withdraw_attempts_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_
