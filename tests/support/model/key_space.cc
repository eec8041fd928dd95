#include "tests/support/model/key_space.h"

#include <xxhash.h>

#include <algorithm>
#include <map>
#include <utility>

namespace synod::kv {
namespace {

KeyValueView AsView(const KeyValue& kv) {
  return {kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease};
}

// `candidate` must not be less than `key`.
bool IsInRange(const std::string& candidate, const std::string& key, const std::string& range_end) {
  if (range_end.empty()) return candidate == key;
  return range_end == std::string(1, '\0') || candidate < range_end;
}

uint64_t HashKeyValue(const KeyValue& kv) {
  const int64_t numbers[] = {kv.create_revision, kv.mod_revision, kv.version, kv.lease};
  uint64_t hash = XXH3_64bits(numbers, sizeof numbers);
  hash = XXH3_64bits_withSeed(kv.key.data(), kv.key.size(), hash);
  return XXH3_64bits_withSeed(kv.value.data(), kv.value.size(), hash);
}

}  // namespace

const KeyValue* KeySpace::Find(const std::string& key, Revision revision) const {
  const auto found = Seek(key);
  if (found == newest_entries_.end() || (*found)->kv.key != key) return nullptr;
  return KeyValueAt(found->get(), revision);
}

std::vector<const KeyValue*> KeySpace::Select(const std::string& key, const std::string& range_end,
                                              Revision revision) const {
  std::vector<const KeyValue*> pairs;
  for (auto newest = Seek(key); newest != newest_entries_.end(); ++newest) {
    if (!IsInRange((*newest)->kv.key, key, range_end)) break;
    if (const KeyValue* kv = KeyValueAt(newest->get(), revision)) pairs.push_back(kv);
  }
  return pairs;
}

std::vector<Change> KeySpace::ChangesAt(Revision revision) const {
  std::map<uint64_t, const Entry*> entries_by_sequence;
  for (const auto& newest : newest_entries_) {
    for (const Entry* entry = newest.get(); entry != nullptr && entry->kv.mod_revision >= revision;
         entry = entry->previous.get()) {
      if (entry->kv.mod_revision == revision) entries_by_sequence[entry->sequence] = entry;
    }
  }
  std::vector<Change> changes;
  for (const auto& [sequence, entry] : entries_by_sequence) {
    Change& change = changes.emplace_back();
    change.deleted = entry->kv.version == 0;
    change.kv = AsView(entry->kv);
    // A put that creates a key has no prev_kv, even if the key was deleted in the same revision.
    const KeyValue* previous = KeyValueAt(entry, revision - 1);
    if (previous != nullptr && entry->kv.create_revision != revision)
      change.prev_kv = AsView(*previous);
  }
  return changes;
}

void KeySpace::Put(KeyValue kv) {
  digest_ += HashKeyValue(kv);
  auto position = newest_entries_.begin() + (Seek(kv.key) - newest_entries_.cbegin());
  if (position == newest_entries_.end() || (*position)->kv.key != kv.key) {
    position = newest_entries_.insert(position, nullptr);
  }
  *position = std::make_shared<const Entry>(Entry{std::move(kv), num_changes_++, *position});
}

void KeySpace::Delete(const std::string& key, Revision revision) {
  Put({.key = key, .mod_revision = revision});
}

KeySpace::Entries::const_iterator KeySpace::Seek(const std::string& key) const {
  return std::lower_bound(newest_entries_.begin(), newest_entries_.end(), key,
                          [](const std::shared_ptr<const Entry>& entry, const std::string& target) {
                            return entry->kv.key < target;
                          });
}

const KeyValue* KeySpace::KeyValueAt(const Entry* newest, Revision revision) {
  const Entry* entry = newest;
  while (entry != nullptr && entry->kv.mod_revision > revision) entry = entry->previous.get();
  return entry != nullptr && entry->kv.version > 0 ? &entry->kv : nullptr;
}

}  // namespace synod::kv
