// Matches observations with the members of a cluster.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_COMMON_DIAGNOSIS_ROSTER_H_
#define SYNOD_COMMON_DIAGNOSIS_ROSTER_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/diagnosis/evidence.h"

namespace synod::diagnosis {

struct RosterEntry {
  enum class State : uint8_t {
    kServing,     // In contact with a quorum.
    kStarting,    // Has not caught up with a quorum since it started.
    kLeaderless,  // Has no leader, or no recent contact with it.
    kHidden,      // Connected to another member, but unreachable for the observer.
    kDown,        // Unreachable for the observer and for the other members.
  };

  // Returns the member's current view. Null if the state is kHidden or kDown.
  const cluster::v1::View* view() const {
    return observation == nullptr ? nullptr : observation->current_view();
  }

  // Returns the conditions of this kind in the current view.
  std::vector<cluster::v1::Condition> Conditions(cluster::v1::Condition::Kind kind) const;

  // Returns whether the current view proves that there is a connection to `peer`.
  bool IsConnectedTo(uint64_t peer) const;

  uint64_t id = 0;   // 0 if only the address is known.
  std::string name;  // The address or the ID if the name is unknown.
  bool is_voter = true;
  const Observation* observation = nullptr;  // Null if the member's address is unknown.
  State state = State::kDown;
  bool is_unnamed = false;  // The member list has no name, because the member has never joined.
};

struct Roster {
  // Returns null if `id` is 0 or not the ID of a member.
  const RosterEntry* Find(uint64_t id) const;
  // Returns the oldest condition of this kind that any member reports.
  std::optional<cluster::v1::Condition> Oldest(cluster::v1::Condition::Kind kind) const;

  std::vector<RosterEntry> members;  // Sorted by name.
  // The number of members that are missing from `members`, because all views are restricted.
  size_t unlisted_count = 0;
  // The addresses that do not lead to any member.
  std::vector<const Observation*> unused;
};

// The result points into `evidence`.
Roster BuildRoster(const Evidence& evidence);

inline absl::Duration DurationOf(const cluster::v1::Condition& condition) {
  return absl::Milliseconds(static_cast<double>(condition.duration_ms()));
}

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_ROSTER_H_
