// The key of a waiting Lock or Campaign call, as reported by the nodes (common/etcd/queue_entry.h).
//
// A node deletes the key of a call that fails or is canceled. That is not enough if the node has
// died, or if the call has moved and its new node cannot tell who created the key. The balancer
// therefore withdraws the key too. It follows the same rule as the nodes: a key is never deleted if
// another call with the same lease may be using it.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_REQUESTS_QUEUED_KEY_H_
#define SYNOD_BALANCER_CLUSTER_REQUESTS_QUEUED_KEY_H_

#include <string>
#include <utility>

#include "etcd/kv.pb.h"
#include "etcd/mvcc.pb.h"

namespace synod::balancer {

class QueuedKey {
 public:
  // Records that an attempt of the call has written `entry`.
  void OnWritten(mvccpb::KeyValue entry) {
    const bool follows_own_write = entry.create_revision() == last_.create_revision() &&
                                   entry.version() == last_.version() + 1;
    is_only_writer_ = entry.version() == 1 || (is_only_writer_ && follows_own_write);
    last_ = std::move(entry);
  }

  // Returns a transaction that removes the call from the queue. It may be delayed or repeated,
  // because it has no effect once the key has been written again. Precondition: OnWritten() has
  // been called, and the client has not been told that the call succeeded.
  etcdserverpb::TxnRequest BuildWithdrawal() const {
    etcdserverpb::TxnRequest txn;
    etcdserverpb::Compare& is_unchanged = *txn.add_compare();
    is_unchanged.set_target(etcdserverpb::Compare::MOD);
    is_unchanged.set_key(last_.key());
    is_unchanged.set_mod_revision(last_.mod_revision());
    etcdserverpb::RequestOp* deletion = txn.add_success();
    if (!is_only_writer_) {
      // If the key is first in the queue, an earlier call may hold the lock with it.
      etcdserverpb::TxnRequest& unless_first = *deletion->mutable_request_txn();
      const std::string name = last_.key().substr(0, last_.key().rfind('/'));
      etcdserverpb::Compare& is_first = *unless_first.add_compare();
      is_first.set_result(etcdserverpb::Compare::GREATER);
      is_first.set_target(etcdserverpb::Compare::CREATE);
      is_first.set_key(name + "/");
      is_first.set_range_end(name + "0");  // '0' follows '/' in ASCII.
      is_first.set_create_revision(last_.create_revision() - 1);
      deletion = unless_first.add_failure();
    }
    deletion->mutable_request_delete_range()->set_key(last_.key());
    return txn;
  }

 private:
  mvccpb::KeyValue last_;
  bool is_only_writer_ = false;  // Every version of the key up to `last_` came from this call.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_REQUESTS_QUEUED_KEY_H_
