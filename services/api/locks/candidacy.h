// Base class for Lock and Campaign calls. A call joins the queue of candidates for a lock or an
// election and responds when it reaches the front of the queue.
//
// Invariants:
//   1. The call succeeds only if its key exists and is the oldest in the queue. Both conditions
//      are checked at a single revision, which is read after the wait has ended.
//   2. If the call fails or its client disconnects, its key is deleted, because an orphaned key
//      would block the other candidates. If the cluster is unreachable, the key is deleted when its
//      lease expires.
//   3. As an exception, a key is never deleted if another call with the same lease may be using it.
//      There are two such cases: a later call has overwritten the key, or the key was created by an
//      earlier call and is now first in the queue.
//   4. A call that belongs to a session comes from a balancer, which continues the call on another
//      member if this member fails. The key therefore keeps its place in the queue unless the
//      client itself ends the call. The next attempt overwrites the key, and the session prevents
//      a delayed earlier attempt from writing it again. If no other attempt follows, the key is
//      deleted after a grace period. This member may not survive to do that, so it also reports the
//      key to the balancer (see common/etcd/queue_entry.h).
//
// Thread safety: same as the base class, WaitingCall.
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
  // `lease` is 0, the call creates a lease with a TTL of 60 seconds. If `value` is set, it is
  // written to the key whether or not the key already exists. If `value` is unset, a new key gets
  // an empty value and an existing key keeps its value. Eventually calls OnGranted() or Fail().
  void Enqueue(const std::string& name, int64_t lease, std::optional<std::string> value);

  // Called when the candidate is first in the queue. `revision` is the store revision at which the
  // queue was checked.
  virtual void OnGranted(kv::Revision revision) = 0;
  // Returns the error to report if the key is deleted during the wait, which typically means that
  // its lease expired.
  virtual absl::Status SessionExpiredError() const = 0;

  // create_revision() is the key's creation revision. enqueue_revision() is the store revision
  // after this call wrote the key.
  const std::string& key() const { return key_; }
  int64_t lease() const { return lease_; }
  kv::Revision create_revision() const { return create_revision_; }
  kv::Revision enqueue_revision() const { return enqueue_revision_; }

  void Fail(const absl::Status& status) final;

 private:
  kv::TxnRequest BuildEnqueueTxn();  // Also attaches the session to the next write.
  void OnAuthorized() final;
  void OnApplied(kv::Result result) final;
  void ReportQueueEntry(int64_t version);  // Must run on the event loop.
  void Read(const kv::ReadView& view) final;
  kv::RequiredAccess RequiredAccess() const final { return candidates_->RequiredAccess(); }
  void OnChanged(const std::string& events) final;
  void WithdrawAfterGracePeriod(absl::Duration remaining);
  void Withdraw();
  // Returns whether the key was created by an earlier call with the same name and lease.
  bool reuses_existing_key() const { return create_revision_ != enqueue_revision_; }

  std::optional<CandidateRange> candidates_;
  std::optional<std::string> value_;
  std::string key_;
  int64_t lease_ = 0;
  std::optional<kv::SessionWrite> session_;
  kv::Revision enqueue_revision_ = 0;
  kv::Revision create_revision_ = 0;     // 0 if this call has no key to delete.
  std::optional<absl::Status> failure_;  // Status to return after leaving the queue.
  int withdraw_attempts_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_
