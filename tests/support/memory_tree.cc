#include "tests/support/memory_tree.h"

#include <utility>

namespace synod::storage {
namespace {

// Returns the treap priority of `key`, computed as FNV-1a followed by the MurmurHash3 finalizer.
// Priority comparisons depend mostly on the high bits of the hash. The finalizer ensures that the
// last bytes of the key affect those bits too.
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
      entry;  // Shared, so that copying a node does not copy its key and value.
  uint64_t priority = 0;
  uint64_t bytes = 0;  // Total size of the keys and values in this subtree.
  NodePtr left;
  NodePtr right;
};

// Returns a node that may be modified in place. This is `node` itself if no other version of the
// tree shares it, and a copy otherwise.
std::shared_ptr<MemoryTree::Node> MemoryTree::MakeMutable(NodePtr node) {
  return node.use_count() == 1 ? std::const_pointer_cast<Node>(std::move(node))
                               : std::make_shared<Node>(*node);
}

MemoryTree::NodePtr MemoryTree::UpdateSubtreeSize(std::shared_ptr<Node> node) {
  node->bytes = node->entry->key.size() + node->entry->value.size() +
                (node->left ? node->left->bytes : 0) + (node->right ? node->right->bytes : 0);
  return node;
}

// Precondition: every key in `left` is less than every key in `right`.
MemoryTree::NodePtr MemoryTree::Join(NodePtr left, NodePtr right) {
  if (!left) return right;
  if (!right) return left;
  if (left->priority >= right->priority) {
    auto node = MakeMutable(std::move(left));
    node->right = Join(std::move(node->right), std::move(right));
    return UpdateSubtreeSize(std::move(node));
  }
  auto node = MakeMutable(std::move(right));
  node->left = Join(std::move(left), std::move(node->left));
  return UpdateSubtreeSize(std::move(node));
}

// Splits the tree at `root` in two. `left_part` receives the keys less than `key`, and `right_part`
// receives the rest.
void MemoryTree::Split(NodePtr root, absl::string_view key, NodePtr& left_part,
                       NodePtr& right_part) {
  if (!root) {
    left_part = right_part = nullptr;
    return;
  }
  auto node = MakeMutable(std::move(root));
  if (node->entry->key < key) {
    Split(std::move(node->right), key, node->right, right_part);
    left_part = UpdateSubtreeSize(std::move(node));
  } else {
    Split(std::move(node->left), key, left_part, node->left);
    right_part = UpdateSubtreeSize(std::move(node));
  }
}

// Inserts `new_node`, which must have no children. Replaces any existing entry with the same key.
MemoryTree::NodePtr MemoryTree::Insert(NodePtr root, std::shared_ptr<Node> new_node) {
  if (!root) return UpdateSubtreeSize(std::move(new_node));
  const std::string& key = new_node->entry->key;
  const int order = key.compare(root->entry->key);
  if (order == 0) {
    new_node->left = root->left;
    new_node->right = root->right;
    return UpdateSubtreeSize(std::move(new_node));
  }
  if (root->priority < new_node->priority) {
    Split(std::move(root), key, new_node->left, new_node->right);
    return UpdateSubtreeSize(std::move(new_node));
  }
  auto node = MakeMutable(std::move(root));
  NodePtr& child = order < 0 ? node->left : node->right;
  child = Insert(std::move(child), std::move(new_node));
  return UpdateSubtreeSize(std::move(node));
}

// Precondition: the key is present.
MemoryTree::NodePtr MemoryTree::Remove(NodePtr root, absl::string_view key) {
  const int order = key.compare(root->entry->key);
  if (order == 0) return Join(root->left, root->right);
  auto node = MakeMutable(std::move(root));
  NodePtr& child = order < 0 ? node->left : node->right;
  child = Remove(std::move(child), key);
  return UpdateSubtreeSize(std::move(node));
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
  auto new_node = std::make_shared<Node>();
  new_node->entry =
      std::make_shared<const TreeEntry>(TreeEntry{std::string(key), std::string(value)});
  new_node->priority = Priority(key);
  root_ = Insert(std::move(root_), std::move(new_node));
}

void MemoryTree::Erase(absl::string_view key) {
  if (Find(key) != nullptr) root_ = Remove(std::move(root_), key);
}

void MemoryTree::EraseRange(absl::string_view lower, absl::string_view upper) {
  if (!upper.empty() && lower >= upper) return;
  NodePtr left_part;
  NodePtr erased_part;
  NodePtr right_part;
  Split(std::move(root_), lower, left_part, erased_part);
  if (!upper.empty()) Split(std::move(erased_part), upper, erased_part, right_part);
  root_ = Join(std::move(left_part), std::move(right_part));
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
  size_t best_path_length = 0;  // Length of the path to the smallest key >= `key` found so far.
  for (const Node* node = root_.get(); node != nullptr;) {
    path_.push_back(node);
    const bool is_candidate = node->entry->key >= key;
    if (is_candidate) best_path_length = path_.size();
    node = is_candidate ? node->left.get() : node->right.get();
  }
  path_.resize(best_path_length);
}

void MemoryTree::Cursor::SeekBelow(absl::string_view key) {
  path_.clear();
  size_t best_path_length = 0;  // Length of the path to the largest key < `key` found so far.
  for (const Node* node = root_.get(); node != nullptr;) {
    path_.push_back(node);
    const bool is_candidate = node->entry->key < key;
    if (is_candidate) best_path_length = path_.size();
    node = is_candidate ? node->right.get() : node->left.get();
  }
  path_.resize(best_path_length);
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
