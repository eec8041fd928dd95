#include "tests/support/memory_tree.h"

#include <utility>

namespace synod::storage {
namespace {

// Computes FNV-1a followed by the MurmurHash3 finalizer. The finalizer mixes the last input bytes
// into the high bits, which decide most comparisons.
uint64_t Priority(absl::string_view key) {
  uint64_t hash = 0xcbf29ce484222325;
  for (const char c : key) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3;
  hash = (hash ^ (hash >> 33)) * 0xff51afd7ed558ccd;
  hash = (hash ^ (hash >> 33)) * 0xc4ceb9fe1a85ec53;
  return hash ^ (hash >> 33);
}

}  // namespace

struct TreeEntry {
  std::string key;
  std::string value;
};

// Nodes are heap-ordered by priority. Nodes with equal priorities may appear in either order.
struct MemoryTree::Node {
  std::shared_ptr<const TreeEntry>
      entry;  // Shared between versions, so copying a path copies no keys or values.
  uint64_t priority = 0;
  uint64_t bytes = 0;  // Total size of the keys and values in this subtree.
  Link left;
  Link right;
};

// Returns `node` for in-place modification if no other version shares it, and a copy otherwise.
std::shared_ptr<MemoryTree::Node> MemoryTree::Open(Link node) {
  return node.use_count() == 1 ? std::const_pointer_cast<Node>(std::move(node))
                               : std::make_shared<Node>(*node);
}

MemoryTree::Link MemoryTree::Close(std::shared_ptr<Node> node) {
  node->bytes = node->entry->key.size() + node->entry->value.size() +
                (node->left ? node->left->bytes : 0) + (node->right ? node->right->bytes : 0);
  return node;
}

// Precondition: every key in `left` is less than every key in `right`.
MemoryTree::Link MemoryTree::Join(Link left, Link right) {
  if (!left) return right;
  if (!right) return left;
  if (left->priority >= right->priority) {
    auto node = Open(std::move(left));
    node->right = Join(std::move(node->right), std::move(right));
    return Close(std::move(node));
  }
  auto node = Open(std::move(right));
  node->left = Join(std::move(left), std::move(node->left));
  return Close(std::move(node));
}

// Splits `from` into `below`, which holds the keys less than `key`, and `rest`.
void MemoryTree::Split(Link from, absl::string_view key, Link& below, Link& rest) {
  if (!from) {
    below = rest = nullptr;
    return;
  }
  auto node = Open(std::move(from));
  if (node->entry->key < key) {
    Split(std::move(node->right), key, node->right, rest);
    below = Close(std::move(node));
  } else {
    Split(std::move(node->left), key, below, node->left);
    rest = Close(std::move(node));
  }
}

// Inserts `fresh`, a node without children. Replaces any existing entry with the same key.
MemoryTree::Link MemoryTree::Insert(Link into, std::shared_ptr<Node> fresh) {
  if (!into) return Close(std::move(fresh));
  const std::string& key = fresh->entry->key;
  const int order = key.compare(into->entry->key);
  if (order == 0) {
    fresh->left = into->left;
    fresh->right = into->right;
    return Close(std::move(fresh));
  }
  if (into->priority < fresh->priority) {
    Split(std::move(into), key, fresh->left, fresh->right);
    return Close(std::move(fresh));
  }
  auto node = Open(std::move(into));
  Link& side = order < 0 ? node->left : node->right;
  side = Insert(std::move(side), std::move(fresh));
  return Close(std::move(node));
}

// Precondition: the key is present.
MemoryTree::Link MemoryTree::Remove(Link from, absl::string_view key) {
  const int order = key.compare(from->entry->key);
  if (order == 0) return Join(from->left, from->right);
  auto node = Open(std::move(from));
  Link& side = order < 0 ? node->left : node->right;
  side = Remove(std::move(side), key);
  return Close(std::move(node));
}

const std::string* MemoryTree::Find(absl::string_view key) const {
  const Node* node = root_.get();
  while (node != nullptr) {
    const int order = key.compare(node->entry->key);
    if (order == 0) return &node->entry->value;
    node = order < 0 ? node->left.get() : node->right.get();
  }
  return nullptr;
}

void MemoryTree::Put(absl::string_view key, absl::string_view value) {
  auto fresh = std::make_shared<Node>();
  fresh->entry = std::make_shared<const TreeEntry>(TreeEntry{std::string(key), std::string(value)});
  fresh->priority = Priority(key);
  root_ = Insert(std::move(root_), std::move(fresh));
}

void MemoryTree::Erase(absl::string_view key) {
  if (Find(key) != nullptr) root_ = Remove(std::move(root_), key);
}

void MemoryTree::EraseRange(absl::string_view lower, absl::string_view upper) {
  if (!upper.empty() && lower >= upper) return;
  Link below;
  Link erased;
  Link above;
  Split(std::move(root_), lower, below, erased);
  if (!upper.empty()) Split(std::move(erased), upper, erased, above);
  root_ = Join(std::move(below), std::move(above));
}

uint64_t MemoryTree::bytes() const {
  return root_ ? root_->bytes : 0;
}

void MemoryTree::Cursor::DescendLeft(const Node* node) {
  for (; node != nullptr; node = node->left.get()) path_.push_back(node);
}

void MemoryTree::Cursor::DescendRight(const Node* node) {
  for (; node != nullptr; node = node->right.get()) path_.push_back(node);
}

void MemoryTree::Cursor::SeekFirst() {
  path_.clear();
  DescendLeft(root_.get());
}

void MemoryTree::Cursor::SeekLast() {
  path_.clear();
  DescendRight(root_.get());
}

void MemoryTree::Cursor::SeekAtLeast(absl::string_view key) {
  path_.clear();
  size_t best = 0;  // Length of the path to the smallest key >= `key` found so far.
  for (const Node* node = root_.get(); node != nullptr;) {
    path_.push_back(node);
    const bool candidate = node->entry->key >= key;
    if (candidate) best = path_.size();
    node = candidate ? node->left.get() : node->right.get();
  }
  path_.resize(best);
}

void MemoryTree::Cursor::SeekBelow(absl::string_view key) {
  path_.clear();
  size_t best = 0;  // Length of the path to the largest key < `key` found so far.
  for (const Node* node = root_.get(); node != nullptr;) {
    path_.push_back(node);
    const bool candidate = node->entry->key < key;
    if (candidate) best = path_.size();
    node = candidate ? node->right.get() : node->left.get();
  }
  path_.resize(best);
}

void MemoryTree::Cursor::Next() {
  const Node* node = path_.back();
  if (node->right) {
    DescendLeft(node->right.get());
    return;
  }
  path_.pop_back();
  while (!path_.empty() && path_.back()->right.get() == node) {
    node = path_.back();
    path_.pop_back();
  }
}

const std::string& MemoryTree::Cursor::key() const {
  return path_.back()->entry->key;
}
const std::string& MemoryTree::Cursor::value() const {
  return path_.back()->entry->value;
}

}  // namespace synod::storage
