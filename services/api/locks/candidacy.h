// A call that takes its place among the candidates for a lock or an election, waits for its turn,
// and is answered when that has come: Lock and Campaign.
//
// Invariants:
//   1. It is granted only when its own key is there and no older one, at one revision that is not
//      older than the end of its wait.
//   2. When the call fails, or its client has gone away, its key is deleted: a candidate that
//      nobody answers for would keep the others waiting. Where the cluster cannot be reached, the
//      lease deletes it.
//   3. But never a key that another call of the same session may have been granted: one that a
//      later call has written, or that an earlier one made and that has nobody before it any more.
//
// Thread-safety: as WaitingCall.
#ifndef SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_
#define SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "services/api/locks/candidates.h"
#include "services/api/locks/waiting_call.h"
#include "services/kv/types.h"

namespace synod::api {

class Candidacy : public WaitingCall {
 public:
  using WaitingCall::WaitingCall;

 protected:
  // Candidates with the same name and lease are one, as in etcd. Without a lease (0) it gets one of
  // a minute. `value` is what the key says, also when it is there; without one it is empty, and
  // stays what it is. Ends in Granted or Fail.
  void Enqueue(const std::string& name, int64_t lease, std::optional<std::string> value);

  // `revision`: of the store, when that was found.
  virtual void OnGranted(kv::Revision revision) = 0;
  // What the client hears when its key is deleted while it waits: its lease has ended.
  virtual absl::Status SessionExpiredError() const = 0;

  const std::string& key() const { return key_; }
  int64_t lease() const { return lease_; }
  kv::Revision create_revision() const { return create_revision_; }    // the key
  kv::Revision enqueue_revision() const { return enqueue_revision_; }  // the store's, after that

  void Fail(const absl::Status& status) final;

 private:
  kv::TxnRequest BuildEnqueueTxn();
  void OnApplied(kv::Result result) final;
  void Read(const kv::ReadView& view) final;
  kv::RequiredAccess RequiredAccess() const final { return candidates_->RequiredAccess(); }
  void OnChanged(const std::string& events) final;
  void Withdraw();
  bool shares_key() const { return create_revision_ != enqueue_revision_; }  // with an earlier call

  std::optional<Candidates> candidates_;
  std::optional<std::string> value_;
  std::string key_;
  int64_t lease_ = 0;
  kv::Revision enqueue_revision_ = 0;
  kv::Revision create_revision_ = 0;         // zero: there is no key of this call's to delete
  std::optional<kv::KeyValue> predecessor_;  // at the last look
  std::optional<absl::Status> failure_;      // why it leaves
  int withdraw_attempts_ = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_CANDIDACY_H_
