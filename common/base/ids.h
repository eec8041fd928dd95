// Strongly typed IDs, which prevent mistakes such as passing a slot where a node ID is expected.
//
// All of them are totally ordered value types that are cheap to copy. Zero means "none". Valid node
// IDs and slots start at 1.
#ifndef SYNOD_COMMON_BASE_IDS_H_
#define SYNOD_COMMON_BASE_IDS_H_

#include <compare>
#include <cstdint>
#include <ostream>
#include <string>

#include "absl/strings/str_cat.h"

namespace synod {

template <class Tag>
class Id {
 public:
  constexpr Id() = default;
  constexpr explicit Id(uint64_t value) : value_(value) {}

  constexpr uint64_t value() const { return value_; }
  constexpr explicit operator bool() const { return value_ != 0; }

  friend constexpr auto operator<=>(Id, Id) = default;
  friend std::ostream& operator<<(std::ostream& out, Id id) { return out << id.value_; }

 private:
  uint64_t value_ = 0;
};

// Formats an ID in hexadecimal, as etcdctl does.
template <class Tag>
std::string HexId(Id<Tag> id) {
  return absl::StrCat(absl::Hex(id.value()));
}

// Permanent ID of a consensus replica (etcd's "member ID"). After its disk is wiped, a replica
// never votes under its old ID again.
using NodeId = Id<struct NodeIdTag>;

// etcd's "cluster ID". It is derived from command-line flags, so two clusters may have the same ID.
// See ClusterUuid for a unique identifier.
using ClusterId = Id<struct ClusterIdTag>;

// An index into the replicated log. Each slot is decided by one instance of Paxos. The first slot
// is 1, and the default value, 0, means "before the first slot".
class Slot {
 public:
  constexpr Slot() = default;
  constexpr explicit Slot(uint64_t value) : value_(value) {}

  constexpr uint64_t value() const { return value_; }
  constexpr explicit operator bool() const { return value_ != 0; }
  constexpr Slot next() const { return Slot(value_ + 1); }
  constexpr Slot& operator++() {
    ++value_;
    return *this;
  }

  friend constexpr Slot operator+(Slot slot, uint64_t count) { return Slot(slot.value_ + count); }
  // Returns the number of slots from `b` to `a`. Precondition: a >= b.
  friend constexpr uint64_t operator-(Slot a, Slot b) { return a.value_ - b.value_; }
  friend constexpr auto operator<=>(Slot, Slot) = default;
  friend std::ostream& operator<<(std::ostream& out, Slot slot) { return out << slot.value_; }

 private:
  uint64_t value_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_IDS_H_
