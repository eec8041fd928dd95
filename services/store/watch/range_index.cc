#include "services/store/watch/range_index.h"

#include <tuple>

#include "common/base/check.h"

namespace synod::watch {
namespace {

// Returns true if a range with the upper bound `upper` extends past `key`. An empty `upper` means
// no bound.
bool EndsAfter(absl::string_view upper, absl::string_view key) {
  return upper.empty() || upper > key;
}

}  // namespace

void RangeIndex::Add(IndexedRange* range) {
  range->sequence_ = ++last_sequence_;
  range->priority_ = random_.Next();
  range->left_ = nullptr;
  range->right_ = nullptr;
  UpdateMaxUpper(range);
  root_ = Insert(root_, range);
  ++size_;
}

void RangeIndex::Remove(IndexedRange* range) {
  root_ = Erase(root_, range);
  --size_;
}

void RangeIndex::VisitOverlapping(absl::string_view lower, absl::string_view upper,
                                  RangeVisitor visit) const {
  Visit(root_, lower, upper, visit);
}

bool RangeIndex::Less(const IndexedRange& a, const IndexedRange& b) {
  return std::tie(a.lower_, a.sequence_) < std::tie(b.lower_, b.sequence_);
}

void RangeIndex::UpdateMaxUpper(IndexedRange* range) {
  range->max_upper_ = range;
  for (const IndexedRange* child : {range->left_, range->right_}) {
    if (child == nullptr || range->max_upper_->upper_.empty()) continue;
    const std::string& end = child->max_upper_->upper_;
    if (EndsAfter(end, range->max_upper_->upper_)) range->max_upper_ = child->max_upper_;
  }
}

RangeIndex::Halves RangeIndex::Split(IndexedRange* tree, const IndexedRange& pivot) {
  if (tree == nullptr) return {nullptr, nullptr};
  if (Less(*tree, pivot)) {
    const auto [left, right] = Split(tree->right_, pivot);
    tree->right_ = left;
    UpdateMaxUpper(tree);
    return {tree, right};
  }
  const auto [left, right] = Split(tree->left_, pivot);
  tree->left_ = right;
  UpdateMaxUpper(tree);
  return {left, tree};
}

IndexedRange* RangeIndex::Join(IndexedRange* left, IndexedRange* right) {
  if (left == nullptr) return right;
  if (right == nullptr) return left;
  if (left->priority_ >= right->priority_) {
    left->right_ = Join(left->right_, right);
    UpdateMaxUpper(left);
    return left;
  }
  right->left_ = Join(left, right->left_);
  UpdateMaxUpper(right);
  return right;
}

IndexedRange* RangeIndex::Insert(IndexedRange* tree, IndexedRange* range) {
  if (tree == nullptr) return range;
  if (range->priority_ > tree->priority_) {
    std::tie(range->left_, range->right_) = Split(tree, *range);
    UpdateMaxUpper(range);
    return range;
  }
  IndexedRange*& child = Less(*range, *tree) ? tree->left_ : tree->right_;
  child = Insert(child, range);
  UpdateMaxUpper(tree);
  return tree;
}

IndexedRange* RangeIndex::Erase(IndexedRange* tree, const IndexedRange* range) {
  SYNOD_CHECK(tree != nullptr) << "range is not in the index";
  if (tree == range) return Join(tree->left_, tree->right_);
  IndexedRange*& child = Less(*range, *tree) ? tree->left_ : tree->right_;
  child = Erase(child, range);
  UpdateMaxUpper(tree);
  return tree;
}

void RangeIndex::Visit(IndexedRange* tree, absl::string_view lower, absl::string_view upper,
                       RangeVisitor visit) {
  if (tree == nullptr || !EndsAfter(tree->max_upper_->upper_, lower)) return;
  Visit(tree->left_, lower, upper, visit);
  if (!upper.empty() && tree->lower_ >= upper) return;  // The right subtree is out of range too.
  if (EndsAfter(tree->upper_, lower)) visit(tree);
  Visit(tree->right_, lower, upper, visit);
}

}  // namespace synod::watch
