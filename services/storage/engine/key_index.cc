#include "services/storage/engine/key_index.h"

#include <endian.h>

#include <algorithm>
#include <cstring>
#include <iterator>
#include <utility>

#include "absl/base/optimization.h"

namespace synod::storage {
namespace {

size_t CommonPrefixBytes(absl::string_view a, absl::string_view b) {
  return static_cast<size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
}

}  // namespace

// Padding with zeros preserves the order, except that different keys may get equal heads.
uint64_t KeyIndex::Leaf::HeadOf(absl::string_view key) const {
  key.remove_prefix(prefix_bytes);
  uint64_t word = 0;
  if (!key.empty()) std::memcpy(&word, key.data(), std::min(key.size(), sizeof word));
  return be64toh(word) & ~kIndexMask;
}

size_t KeyIndex::Leaf::LowerBound(absl::string_view key) const {
  // A binary search would wait for one cache line after the other.
  for (size_t i = 0; i < kCapacity; i += ABSL_CACHELINE_SIZE / sizeof order[0])
    __builtin_prefetch(&order[i]);
  const uint64_t head = HeadOf(key);
  const auto is_less = [&](uint64_t other) {
    const uint64_t other_head = other & ~kIndexMask;
    return other_head != head ? other_head < head : elements[other & kIndexMask].key < key;
  };
  return static_cast<size_t>(std::partition_point(order.data(), order.data() + size, is_less) -
                             order.data());
}

KeyIndex::Element& KeyIndex::Leaf::Insert(size_t position, const Element& element) {
  std::copy_backward(order.data() + position, order.data() + size, order.data() + size + 1);
  order[position] = HeadOf(element.key) | size;
  return elements[size++] = element;
}

KeyIndex::KeyIndex() {
  leaves_.emplace("", std::make_unique<Leaf>());
}

const char*& KeyIndex::FindOrInsert(absl::string_view key) {
  // History records are written in key order, and need no search.
  auto found = std::prev(leaves_.end());
  if (key < found->first) found = std::prev(leaves_.upper_bound(key));
  Leaf& leaf = *found->second;
  const bool is_last =
      std::next(found) == leaves_.end() && (leaf.size == 0 || leaf.at(leaf.size - 1).key < key);
  const size_t position = is_last ? leaf.size : leaf.LowerBound(key);

  if (position < leaf.size) {
    const uint64_t other = leaf.order[position];
    Element& element = leaf.elements[other & Leaf::kIndexMask];
    if ((other & ~Leaf::kIndexMask) == leaf.HeadOf(key) && element.key == key) return element.value;
  }
  if (leaf.size < Leaf::kCapacity) return leaf.Insert(position, {key}).value;

  // Splitting in the middle would leave the leaves of ascending keys half empty. The bound is the
  // shortest string that separates the two parts.
  const size_t middle = is_last ? leaf.size - 1 : leaf.size / 2;
  const absl::string_view right = leaf.at(middle).key;
  Split(found, middle,
        std::string(right.substr(0, CommonPrefixBytes(leaf.at(middle - 1).key, right) + 1)));
  return FindOrInsert(key);
}

void KeyIndex::Split(Leaves::iterator leaf, size_t position, std::string bound) {
  auto left = std::make_unique<Leaf>();
  auto right = std::make_unique<Leaf>();
  left->prefix_bytes = CommonPrefixBytes(leaf->first, bound);
  if (const auto next = std::next(leaf); next != leaves_.end())
    right->prefix_bytes = CommonPrefixBytes(bound, next->first);

  // The prefixes may have become longer, so all heads are computed again.
  const Leaf& old = *leaf->second;
  for (const Element& element : old.elements) __builtin_prefetch(element.key.data());
  for (size_t i = 0; i < old.size; ++i) {
    Leaf& part = i < position ? *left : *right;
    part.Insert(part.size, old.at(i));
  }
  leaf->second = std::move(left);
  leaves_.emplace_hint(std::next(leaf), std::move(bound), std::move(right));
}

KeyIndex::Iterator KeyIndex::begin() const {
  return {leaves_.begin(), 0};
}

KeyIndex::Iterator KeyIndex::end() const {
  return Iterator(leaves_.end());
}

KeyIndex::Iterator KeyIndex::LowerBound(absl::string_view key) const {
  const auto leaf = std::prev(leaves_.upper_bound(key));
  return {leaf, leaf->second->LowerBound(key)};
}

KeyIndex::Iterator KeyIndex::UpperBound(absl::string_view key) const {
  Iterator it = LowerBound(key);
  if (it != end() && it->key == key) ++it;
  return it;
}

KeyIndex::Iterator::Iterator(Leaves::const_iterator leaf, size_t position)
    : leaf_(leaf), position_(position) {
  if (position_ < leaf_->second->size) return;
  ++leaf_;
  position_ = 0;
}

KeyIndex::Iterator& KeyIndex::Iterator::operator++() {
  return *this = Iterator(leaf_, position_ + 1);
}

KeyIndex::Iterator& KeyIndex::Iterator::operator--() {
  if (position_ == 0) position_ = (--leaf_)->second->size;
  --position_;
  return *this;
}

}  // namespace synod::storage
