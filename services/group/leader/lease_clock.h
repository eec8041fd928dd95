// When leases end: what the leader knows and the log does not. A value without a clock of its own.
//
// A lease is running, or its time is over and its end is being carried out through the log: then
// nobody can renew it any more.
//
// The log may hold a shorter rest for a lease than its TTL, noted for the next leader (a
// checkpoint). That must be put right before a renewal is acknowledged: else the next leader would
// end the lease too early. So it is known here what the log holds.
//
// Memory: some hundred bytes a lease. Not thread-safe.
#ifndef SYNOD_SERVICES_GROUP_LEADER_LEASE_CLOCK_H_
#define SYNOD_SERVICES_GROUP_LEADER_LEASE_CLOCK_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/time/time.h"
#include "services/kv/types.h"

namespace synod::group {

class LeaseClock {
 public:
  // What the log says of a lease's rest: all of its TTL, less, or about to change.
  enum class Noted : uint8_t { kWhole, kLess, kChanging };

  struct Running {
    int64_t ttl = 0;           // seconds
    absl::Duration end{};      // monotonic
    absl::Duration note_at{};  // when its rest is to be noted next
    bool ending = false;       // given by TakeEnded
    Noted noted = Noted::kWhole;
  };

  // Null when it is not known.
  const Running* Find(int64_t id) const;
  size_t size() const { return leases_.size(); }

  // A lease begins, whatever was known by that id.
  void Grant(int64_t id, int64_t ttl, absl::Duration now);
  // A lease of an earlier leader. Does nothing when it is known.
  void TakeOver(const kv::Lease& lease, absl::Duration now, absl::Duration extension);
  // Precondition: known, and neither ending nor kChanging.
  void Renew(int64_t id, absl::Duration now);
  void Forget(int64_t id);

  // At most so many of those whose time is over, the longest first; they are ending from now on.
  std::vector<int64_t> TakeEnded(absl::Duration now, size_t most);
  // Ending one has failed; it comes again, at that time.
  void EndAgain(int64_t id, absl::Duration at);

  // What the log should hold of leases that nobody seems to renew: how long they have left. That is
  // due when half of a lease's time has passed, which clients do not let happen, and again after
  // each quarter of the rest; at the latest after five minutes. They are kChanging until Note.
  // Looks at some, from the id `from` on; `next` is where to go on.
  struct Rests {
    std::vector<kv::LeaseCheckpointRequest::Remaining> leases;
    std::optional<int64_t> next;  // none: that was all
  };
  Rests TakeRests(int64_t from, absl::Duration now);
  // What the log holds of it now.
  void Note(int64_t id, Noted noted);

 private:
  using Leases = absl::btree_map<int64_t, Running>;

  void Start(Leases::iterator lease, absl::Duration now, absl::Duration time);

  Leases leases_;
  absl::btree_set<std::pair<absl::Duration, int64_t>> ends_;  // of those that are not ending
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LEADER_LEASE_CLOCK_H_
