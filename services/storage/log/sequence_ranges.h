// A set of batch sequence numbers, stored as ranges. The acceptor log uses it to track batches that
// were acknowledged and later lost to corruption. The set is almost always empty.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SEQUENCE_RANGES_H_
#define SYNOD_SERVICES_STORAGE_LOG_SEQUENCE_RANGES_H_

#include <cstdint>
#include <vector>

namespace synod::storage {

// The half-open range [first, end).
struct SequenceRange {
  uint64_t first = 0;
  uint64_t end = 0;

  friend bool operator==(const SequenceRange&, const SequenceRange&) = default;
};

class SequenceRanges {
 public:
  void Add(SequenceRange range);
  bool Contains(SequenceRange range) const;
  // Returns the lowest number that is at least `sequence` and is not in the set.
  uint64_t NextAbsent(uint64_t sequence) const;
  void EraseBelow(uint64_t sequence);

  // Returns the ranges in ascending order. They are non-empty, disjoint and non-adjacent.
  const std::vector<SequenceRange>& ranges() const { return ranges_; }

  friend bool operator==(const SequenceRanges&, const SequenceRanges&) = default;

 private:
  std::vector<SequenceRange> ranges_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SEQUENCE_RANGES_H_
