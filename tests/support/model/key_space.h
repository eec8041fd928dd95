// The storage of a ReferenceModel. Keeps every version of every key, even after compaction.
//
// This class is a thread-compatible value type. Copies share the existing versions, so a copy costs
// one pointer per key.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_KEY_SPACE_H_
#define SYNOD_TESTS_SUPPORT_MODEL_KEY_SPACE_H_

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"

namespace synod::kv {

// Returned pointers stay valid until the KeySpace is destroyed or assigned to.
class KeySpace {
 public:
  // Returns the key-value pair as of `revision`, or null if the key did not exist at that revision.
  const KeyValue* Find(const std::string& key, Revision revision) const;

  // Returns the key-value pairs in a range as of `revision`, in key order. As in etcd, an empty
  // `range_end` selects a single key, and "\0" selects all keys greater than or equal to `key`.
  std::vector<const KeyValue*> Select(const std::string& key, const std::string& range_end,
                                      Revision revision) const;

  // Returns the changes made at `revision`, in order. Sets prev_kv as etcd does. The changes
  // point into this object.
  std::vector<Change> ChangesAt(Revision revision) const;

  // These methods record a change. Changes must be recorded in revision order.
  void Put(KeyValue kv);
  void Delete(const std::string& key, Revision revision);

  uint64_t num_changes() const { return num_changes_; }

  // Returns a hash of all versions.
  uint64_t digest() const { return digest_; }

 private:
  struct Entry {
    KeyValue kv;        // Version 0 marks a deletion.
    uint64_t sequence;  // Orders the changes within a revision.
    std::shared_ptr<const Entry> previous;
  };
  using Entries = std::vector<std::shared_ptr<const Entry>>;

  // Returns an iterator to the entry for `key`, or to where that entry would be inserted.
  Entries::const_iterator Seek(const std::string& key) const;
  static const KeyValue* KeyValueAt(const Entry* newest, Revision revision);

  Entries newest_entries_;  // The newest entry of every key ever written, sorted by key.
  uint64_t num_changes_ = 0;
  uint64_t digest_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_KEY_SPACE_H_
