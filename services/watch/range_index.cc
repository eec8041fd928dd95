#include "services/watch/range_index.h"

#include <tuple>

#include "common/base/check.h"

namespace synod::watch {
namespace {

// Returns true if a range with the upper bound `upper` extends past `key`.
bool EndsAfter(absl::string_view upper, absl::string_view key) {
  return upper.empty() || upper > key;
}

}  // namespace

void RangeIndex::Add(IndexedRange* range) {
  range->order_ = ++added_;
  range->priority_ = random_.Next();
  range->left_ = nullptr;
  range->right_ = nullptr;
  Update(range);
  root_ = Insert(root_, range);
  ++size_;
}

void RangeIndex::Remove(IndexedRange* range) {
  root_ = Erase(root_, range);
  --size_;
}

void RangeIndex::VisitOverlapping(absl::string_view lower, absl::string_view upper,
                                  VisitRange visit) const {
  Visit(root_, lower, upper, visit);
}

bool RangeIndex::Less(const IndexedRange& a, const IndexedRange& b) {
  return std::tie(a.lower_, a.order_) < std::tie(b.lower_, b.order_);
}

void RangeIndex::Update(IndexedRange* range) {
  range->max_upper_ = range;
  for (const IndexedRange* child : {range->left_, range->right_}) {
    if (child == nullptr || range->max_upper_->upper_.empty()) continue;
    const std::string& end = child->max_upper_->upper_;
    if (EndsAfter(end, range->max_upper_->upper_)) range->max_upper_ = child->max_upper_;
  }
}

RangeIndex::Halves RangeIndex::Split(IndexedRange* tree, const IndexedRange& at) {
  if (tree == nullptr) return {nullptr, nullptr};
  if (Less(*tree, at)) {
    const auto [before, after] = Split(tree->right_, at);
    tree->right_ = before;
    Update(tree);
    return {tree, after};
  }
  const auto [before, after] = Split(tree->left_, at);
  tree->left_ = after;
  Update(tree);
  return {before, tree};
}

IndexedRange* RangeIndex::Join(IndexedRange* before, IndexedRange* after) {
  if (before == nullptr) return after;
  if (after == nullptr) return before;
  if (before->priority_ >= after->priority_) {
    before->right_ = Join(before->right_, after);
    Update(before);
    return before;
  }
  after->left_ = Join(before, after->left_);
  Update(after);
  return after;
}

IndexedRange* RangeIndex::Insert(IndexedRange* tree, IndexedRange* range) {
  if (tree == nullptr) return range;
  if (range->priority_ > tree->priority_) {
    std::tie(range->left_, range->right_) = Split(tree, *range);
    Update(range);
    return range;
  }
  IndexedRange*& side = Less(*range, *tree) ? tree->left_ : tree->right_;
  side = Insert(side, range);
  Update(tree);
  return tree;
}

IndexedRange* RangeIndex::Erase(IndexedRange* tree, const IndexedRange* range) {
  SYNOD_CHECK(tree != nullptr) << "range is not in the index";
  if (tree == range) return Join(tree->left_, tree->right_);
  IndexedRange*& side = Less(*range, *tree) ? tree->left_ : tree->right_;
  side = Erase(side, range);
  Update(tree);
  return tree;
}

void RangeIndex::Visit(IndexedRange* tree, absl::string_view lower, absl::string_view upper,
                       VisitRange visit) {
  if (tree == nullptr || !EndsAfter(tree->max_upper_->upper_, lower)) return;
  Visit(tree->left_, lower, upper, visit);
  if (!upper.empty() && tree->lower_ >= upper) return;  // The right subtree is out of range too.
  if (EndsAfter(tree->upper_, lower)) visit(tree);
  Visit(tree->right_, lower, upper, visit);
}

}  // namespace synod::watch
