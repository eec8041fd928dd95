// An in-memory, copy-on-write ordered map from strings to strings. Shared nodes are immutable, and
// an update copies only the path to the changed key. Copying a tree therefore takes a snapshot in
// O(1) time.
//
// The map is a treap whose priorities are hashes of the keys. The shape of the tree therefore
// depends only on its contents, regardless of insertion order. No randomness is involved, so
// simulator runs are reproducible.
//
// Thread safety: a single tree is not thread-safe, but different copies may be used concurrently.
#ifndef SYNOD_TESTS_SUPPORT_MEMORY_TREE_H_
#define SYNOD_TESTS_SUPPORT_MEMORY_TREE_H_

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::storage {

class MemoryTree {
 public:
  // Returns the value of `key`, or null if the key is absent. The pointer remains valid as long as
  // an unmodified copy of this tree exists.
  const std::string* Find(absl::string_view key) const;

  void Put(absl::string_view key, absl::string_view value);
  void Erase(absl::string_view key);

  // Erases all keys in [lower, upper). An empty `upper` means no upper bound.
  void EraseRange(absl::string_view lower, absl::string_view upper);

  // Returns the total size of all keys and values, excluding node overhead.
  uint64_t bytes() const;

 private:
  struct Node;
  using NodePtr = std::shared_ptr<const Node>;

 public:
  // An iterator over one version of the tree. The cursor keeps that version alive.
  class Cursor {
   public:
    explicit Cursor(const MemoryTree& tree) : root_(tree.root_) {}

    void SeekFirst();
    void SeekLast();
    void SeekAtLeast(absl::string_view key);  // Seeks to the first key >= `key`.
    void SeekBelow(absl::string_view key);    // Seeks to the last key < `key`.
    bool valid() const { return !path_.empty(); }
    void Next();
    const std::string& key() const;
    const std::string& value() const;

   private:
    void DescendLeft(const Node* node);
    void DescendRight(const Node* node);

    NodePtr root_;
    std::vector<const Node*> path_;  // Path from the root to the current node. Empty if invalid.
  };

 private:
  static std::shared_ptr<Node> MakeMutable(NodePtr node);
  static NodePtr UpdateSubtreeSize(std::shared_ptr<Node> node);
  static NodePtr Join(NodePtr left, NodePtr right);
  static void Split(NodePtr root, absl::string_view key, NodePtr& left_part, NodePtr& right_part);
  static NodePtr Insert(NodePtr root, std::shared_ptr<Node> new_node);
  static NodePtr Remove(NodePtr root, absl::string_view key);

  NodePtr root_;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_MEMORY_TREE_H_
