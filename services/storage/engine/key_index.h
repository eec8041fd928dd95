// An ordered map from keys to pointers, for a memtable. It does not own the bytes of its keys.
//
// The keys of a memtable are scattered in memory, so a general-purpose B-tree takes a cache miss
// for nearly every comparison. Here, a small B-tree leads to a leaf. All keys of a leaf share the
// prefix that its two bounds have in common, and the leaf stores the next seven bytes of each key,
// its *head*. A search reads another key only if the heads are equal.
//
// Source: Graefe, "Modern B-Tree Techniques" (2011): poor man's normalized keys, and fence keys.
// Not thread-safe. An insertion invalidates all iterators.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_KEY_INDEX_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_KEY_INDEX_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/container/btree_map.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

class KeyIndex {
 public:
  struct Element {
    absl::string_view key;
    const char* value = nullptr;
  };
  class Iterator;

  KeyIndex();

  // Returns the value of `key`, which is null if the key is new. The bytes of a new key must
  // outlive the index.
  const char*& FindOrInsert(absl::string_view key);

  Iterator begin() const;
  Iterator end() const;
  Iterator LowerBound(absl::string_view key) const;
  Iterator UpperBound(absl::string_view key) const;

  size_t allocated_bytes() const { return leaves_.size() * sizeof(Leaf); }

 private:
  struct Leaf {
    static constexpr size_t kCapacity = 128;
    static constexpr uint64_t kIndexMask = 0xff;

    const Element& at(size_t position) const { return elements[order[position] & kIndexMask]; }
    uint64_t HeadOf(absl::string_view key) const;
    // Returns the position of the first key that is not less than `key`. Both methods require that
    // `key` is within the bounds of the leaf.
    size_t LowerBound(absl::string_view key) const;
    Element& Insert(size_t position, const Element& element);

    size_t size = 0;
    size_t prefix_bytes = 0;
    // In key order. The high bytes are a head, and the low byte is an index into `elements`.
    std::array<uint64_t, kCapacity> order;
    std::array<Element, kCapacity> elements;  // In the order of insertion.
  };
  // Maps the lower bound of each leaf to the leaf. The first bound is the empty string. No leaf is
  // empty unless the index is.
  using Leaves = absl::btree_map<std::string, std::unique_ptr<Leaf>>;

  // Moves the keys from `bound` on, which start at `position`, to a new leaf.
  void Split(Leaves::iterator leaf, size_t position, std::string bound);

  Leaves leaves_;
};

class KeyIndex::Iterator {
 public:
  const Element* operator->() const { return &leaf_->second->at(position_); }
  Iterator& operator++();
  Iterator& operator--();  // Precondition: this is not begin().

  friend bool operator==(const Iterator&, const Iterator&) = default;

 private:
  friend class KeyIndex;

  // Moves on to the next leaf if `position` is the size of `leaf`.
  Iterator(Leaves::const_iterator leaf, size_t position);
  explicit Iterator(Leaves::const_iterator end) : leaf_(end) {}

  Leaves::const_iterator leaf_;
  size_t position_ = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_KEY_INDEX_H_
