// Compacts the history by itself, as etcd does: what is older than a time, or than so many
// revisions. A duty of the leader (leader_tasks.h); but every member remembers how far the store
// had come, so that the next leader goes on where this one stops.
//
// Source: etcd, server/etcdserver/api/v3compactor.
// Thread-safety: it runs on the group's workers.
#ifndef SYNOD_SERVICES_GROUP_LEADER_COMPACTOR_H_
#define SYNOD_SERVICES_GROUP_LEADER_COMPACTOR_H_

#include <cstddef>
#include <deque>
#include <functional>

#include "absl/time/time.h"
#include "services/group/group.h"

namespace synod::group {

class Compactor {
 public:
  // What stays readable; one of them is not zero.
  struct Retention {
    absl::Duration time{};       // looked at ten times in it, or each six minutes if it is longer
    kv::Revision revisions = 0;  // looked at each five minutes
  };

  // Outlives all that the group does.
  Compactor(const Retention& retention, Group* group);

 private:
  void SampleRevision();
  // The newest revision that nobody is to read below; zero: none yet.
  kv::Revision NextCompactRevision() const;
  void Compact(const paxos::Ballot& ballot, kv::Revision revision, std::function<void()> done);

  const Retention retention_;
  Group* const group_;
  const Group::Deps& deps_;
  const absl::Duration interval_;       // between two looks
  std::deque<kv::Revision> revisions_;  // at the last looks, as far as they are to be kept
  kv::Revision compacted_ = 0;          // by this member, as far as it knows
  absl::Duration compacted_at_;         // when, or when it started
  absl::Duration period_;               // until the next time
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_COMPACTOR_H_
