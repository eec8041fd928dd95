#include "services/store/kv/read/state_hash.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/types/span.h"
#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "common/base/xxh3.h"
#include "common/thread/thread.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {
namespace {

// Hashes a sequence of fields and versions. Each value is hashed with its index in the sequence,
// and these hashes are summed. The values can therefore be read in the order of the value log,
// which differs between replicas.
class Hasher {
 public:
  Hasher(const Versions& versions, OmittedValues* omitted, size_t max_threads)
      : versions_(versions), omitted_(omitted), max_threads_(max_threads) {}

  void Add(int64_t number) { AppendFixed(fields_, static_cast<uint64_t>(number)); }
  void Add(absl::string_view bytes) { AppendBytes(fields_, bytes); }
  absl::Status Add(absl::string_view key, const Version& version) {
    Add(version.position.revision);
    Add(version.position.sub);
    Add(version.create_revision);
    Add(version.version);
    Add(version.lease);
    if (fields_.size() >= kFieldChunkBytes) HashFields();
    const uint64_t index = version_count_++;
    if (version.value_address.empty() || !version.value.empty()) {
      AddValueDigest(index, Xxh3(version.value));
      return absl::OkStatus();
    }
    unread_values_.push_back({version.value_address, version.plain_size, version.position, index,
                              static_cast<uint32_t>(unread_keys_.size()),
                              static_cast<uint32_t>(key.size())});
    unread_keys_.append(key.data(), key.size());
    const size_t unread_bytes = unread_keys_.size() + unread_values_.size() * sizeof(UnreadValue);
    return unread_bytes < kMaxUnreadBytes ? absl::OkStatus() : ReadValues();
  }

  absl::StatusOr<uint32_t> Finish() {
    RETURN_IF_ERROR(ReadValues());
    AppendFixed(fields_, value_sum_);
    HashFields();
    return static_cast<uint32_t>(field_hash_);
  }

 private:
  struct UnreadValue {
    storage::ValueExtent address;
    uint32_t plain_size;
    Position position;
    uint64_t index;
    uint32_t key_offset;  // in `unread_keys_`
    uint32_t key_size;
    std::optional<uint64_t> digest = {};

    Version version() const {
      return {.position = position, .value_address = address, .plain_size = plain_size};
    }
  };

  static constexpr size_t kFieldChunkBytes = 16 << 10;  // Affects the hash.
  static constexpr size_t kMaxUnreadBytes = 8 << 20;
  static constexpr size_t kTaskBytes = 4 << 20;
  static constexpr uint32_t kMaxOmittedValues = 1000;

  void HashFields() {
    field_hash_ = Xxh3({fields_.data(), fields_.size()}, field_hash_);
    fields_.clear();
  }

  void AddValueDigest(uint64_t index, uint64_t digest) {
    const uint64_t words[] = {index, digest};
    value_sum_ += XXH3_64bits(words, sizeof words);
  }

  absl::Status ReadValues() {
    std::ranges::sort(unread_values_, [](const UnreadValue& a, const UnreadValue& b) {
      return a.address.file != b.address.file ? a.address.file < b.address.file
                                              : a.address.offset < b.address.offset;
    });
    const std::vector<std::vector<UnreadValue*>> tasks = PlanTasks();
    ParallelFor("hash", tasks.size(), max_threads_, [&](size_t i) { DigestIntact(tasks[i]); });

    // Only this thread repairs values and reports errors.
    ValueReader values(versions_);
    const UnreadValue* digested = nullptr;
    for (UnreadValue& unread : unread_values_) {
      if (digested != nullptr && digested->address == unread.address)
        unread.digest = digested->digest;
      if (!unread.digest) {
        const absl::string_view key(unread_keys_.data() + unread.key_offset, unread.key_size);
        Version version = unread.version();
        if (absl::Status status = values.Fetch(key, &version); !status.ok()) {
          if (IsLostValue(status) && Omit(key, version.position)) continue;
          return status;
        }
        unread.digest = Xxh3(version.value);
      }
      digested = &unread;
      AddValueDigest(unread.index, *unread.digest);
    }
    unread_values_.clear();
    unread_keys_.clear();
    return absl::OkStatus();
  }

  // Divides the sorted values into tasks of similar size. Each address occurs once, because puts
  // with `ignore_value` could otherwise make the hash read one value any number of times.
  std::vector<std::vector<UnreadValue*>> PlanTasks() {
    std::vector<std::vector<UnreadValue*>> tasks;
    size_t task_bytes = kTaskBytes;
    for (UnreadValue& unread : unread_values_) {
      if (!tasks.empty() && tasks.back().back()->address == unread.address) continue;
      if (task_bytes >= kTaskBytes) {
        tasks.emplace_back();
        task_bytes = 0;
      }
      tasks.back().push_back(&unread);
      task_bytes += unread.version().value_size();
    }
    return tasks;
  }

  // Sets the digests, up to the first value that cannot be read.
  void DigestIntact(absl::Span<UnreadValue* const> task) const {
    ValueReader values(versions_);
    for (UnreadValue* const unread : task) {
      Version version = unread->version();
      if (!values.FetchLocal(&version).ok()) return;
      unread->digest = Xxh3(version.value);
    }
  }

  bool Omit(absl::string_view key, Position position) {
    if (omitted_ == nullptr || omitted_->count == kMaxOmittedValues) return false;
    if (omitted_->count++ == 0 || key < omitted_->first_key) omitted_->first_key = std::string(key);
    omitted_->digest += Xxh3(HistoryKey(position, key));
    return true;
  }

  const Versions& versions_;
  OmittedValues* const omitted_;
  const size_t max_threads_;
  ByteBuffer fields_;  // not yet included in `field_hash_`
  uint64_t field_hash_ = 0;
  uint64_t version_count_ = 0;
  uint64_t value_sum_ = 0;
  std::vector<UnreadValue> unread_values_;
  ByteBuffer unread_keys_;
};

// Like WalkLiveKeysInSpan(), but skips the keys that imports and purges may change.
absl::Status WalkHashedKeys(const Versions& versions, const Span& span, ReadBound read_bound,
                            VersionVisitor visit) {
  bool wants_more = true;
  const auto forward = [&](absl::string_view key, const Version& version) {
    return wants_more = visit(key, version);
  };
  for (const Span& part : SpansWithHistory(versions.ownership(), span, read_bound)) {
    RETURN_IF_ERROR(WalkLiveKeysInSpan(versions, part, {.read_bound = read_bound}, forward));
    if (!wants_more) break;
  }
  return absl::OkStatus();
}

absl::Status HashLiveKeys(const Versions& versions, Revision revision, Hasher& hasher) {
  absl::Status status;
  const auto add = [&](absl::string_view key, const Version& version) {
    hasher.Add(key);
    status = hasher.Add(key, version);
    return status.ok();
  };
  RETURN_IF_ERROR(WalkHashedKeys(versions, {}, ReadBoundAfter(revision), add));
  return status;
}

// Hashes the history in a way that does not depend on how it is stored. For example, a bulk delete
// yields the same hash as deleting the same keys individually.
class HistoryHasher {
 public:
  HistoryHasher(const Versions& versions, Revision compact_revision, Hasher& hasher)
      : versions_(versions), compact_revision_(compact_revision), hasher_(hasher) {}

  absl::Status Add(Position position, absl::string_view key, const HistoryRecord& record) {
    using Kind = HistoryRecord::Kind;
    if (record.kind == Kind::kPut || record.kind == Kind::kDelete) {
      if (position < HistoryStartOf(versions_.ownership(), key)) return absl::OkStatus();
      return AddChange(position, key, record.kind, record.replaced);
    }
    const ReadOptions read_options{.read_bound = position};
    absl::Status status;
    const auto add_deleted_key = [&](absl::string_view deleted_key, const Version& version) {
      status =
          AddChange(position, deleted_key, Kind::kDelete, VersionLifetime{version, Position()});
      return status.ok();
    };
    if (record.kind == Kind::kDeleteRange) {
      const Span span{std::string(key), std::string(record.upper)};
      RETURN_IF_ERROR(WalkHashedKeys(versions_, span, position, add_deleted_key));
      return status;
    }
    RETURN_IF_ERROR(WalkDeletedKeys(record, [&](absl::string_view deleted_key) {
      if (position < HistoryStartOf(versions_.ownership(), deleted_key)) return true;
      status.Update(WalkLiveKeys(versions_, {deleted_key, {}}, read_options, add_deleted_key));
      return status.ok();
    }));
    return status;
  }

 private:
  absl::Status AddChange(Position position, absl::string_view key, HistoryRecord::Kind kind,
                         const std::optional<VersionLifetime>& replaced) {
    hasher_.Add(position.revision);
    hasher_.Add(position.sub);
    hasher_.Add(key);
    hasher_.Add(static_cast<int64_t>(kind));
    if (!replaced) return hasher_.Add(key, Version());
    const Position deleted_at = replaced->dead_since();
    if (deleted_at == Position()) return hasher_.Add(key, replaced->version);
    // The key had already been deleted before this change. Treat the tombstone as absent if it is
    // at or before the compaction revision, because some replicas may already have
    // garbage-collected it.
    return hasher_.Add(
        key, deleted_at.revision > compact_revision_ ? Version{.position = deleted_at} : Version());
  }

  const Versions& versions_;
  const Revision compact_revision_;
  Hasher& hasher_;
};

absl::Status HashHistory(const Versions& versions, HashedRange range, Hasher& hasher) {
  HistoryHasher history(versions, range.compact_revision, hasher);
  absl::Status visit_status;
  const absl::Status status = versions.WalkHistory(
      ReadBoundAfter(range.compact_revision), ReadBoundAfter(range.revision),
      [&](Position position, absl::string_view key, const HistoryRecord& record) {
        visit_status = history.Add(position, key, record);
        return visit_status.ok();
      });
  return visit_status.ok() ? status : visit_status;
}

}  // namespace

absl::StatusOr<uint32_t> HashStore(const Versions& versions, HashedRange range,
                                   OmittedValues* omitted, size_t max_threads) {
  Hasher hasher(versions, omitted, max_threads);
  hasher.Add(range.revision);
  hasher.Add(range.compact_revision);
  RETURN_IF_ERROR(HashLiveKeys(versions, range.revision, hasher));
  RETURN_IF_ERROR(HashHistory(versions, range, hasher));
  return hasher.Finish();
}

}  // namespace synod::kv
