#include "services/kv/read/state_hash.h"

#include <xxhash.h>

#include <memory>
#include <optional>
#include <string>

#include "common/base/status_macros.h"
#include "services/kv/mvcc/format.h"

namespace synod::kv {
namespace {

class Hasher {
 public:
  Hasher() { XXH3_64bits_reset(state_.get()); }

  void Add(int64_t number) { XXH3_64bits_update(state_.get(), &number, sizeof number); }
  void Add(absl::string_view bytes) {
    Add(static_cast<int64_t>(bytes.size()));
    XXH3_64bits_update(state_.get(), bytes.data(), bytes.size());
  }
  void Add(const Version& version) {
    Add(version.position.revision);
    Add(version.position.sub);
    Add(version.create_revision);
    Add(version.version);
    Add(version.lease);
    Add(version.value);
  }
  uint32_t Finish() const { return static_cast<uint32_t>(XXH3_64bits_digest(state_.get())); }

 private:
  struct StateDeleter {
    void operator()(XXH3_state_t* state) const { XXH3_freeState(state); }
  };
  const std::unique_ptr<XXH3_state_t, StateDeleter> state_{XXH3_createState()};
};

constexpr absl::string_view kAllKeys("\0", 1);  // As both key and range_end, selects all keys.

absl::Status HashLiveKeys(const Versions& versions, Revision revision, Hasher& hasher) {
  return WalkLiveKeys(versions, {kAllKeys, kAllKeys},
                      {.read_bound = ReadBoundAfter(revision), .fetch_values = true},
                      [&hasher](absl::string_view key, const Version& version) {
                        hasher.Add(key);
                        hasher.Add(version);
                        return true;
                      });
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
      std::optional<VersionLifetime> replaced = record.replaced;
      absl::Status status;
      if (replaced && replaced->dead_since() == Position()) {  // The replaced version was live.
        status = values_.Fetch(key, &replaced->version);
      }
      AddChange(position, key, record.kind, replaced);
      return status;
    }
    const ReadOptions read_options{.read_bound = position, .fetch_values = true};
    const auto add_deleted_key = [&](absl::string_view deleted_key, const Version& version) {
      AddChange(position, deleted_key, Kind::kDelete, VersionLifetime{version, Position()});
      return true;
    };
    if (record.kind == Kind::kDeleteRange) {
      const Span span{std::string(key), std::string(record.upper)};
      return WalkLiveKeysInSpan(versions_, span, read_options, add_deleted_key);
    }
    absl::Status visit_status;
    const absl::Status status = WalkDeletedKeys(record, [&](absl::string_view deleted_key) {
      visit_status = WalkLiveKeys(versions_, {deleted_key, {}}, read_options, add_deleted_key);
      return visit_status.ok();
    });
    return visit_status.ok() ? status : visit_status;
  }

 private:
  void AddChange(Position position, absl::string_view key, HistoryRecord::Kind kind,
                 const std::optional<VersionLifetime>& replaced) {
    hasher_.Add(position.revision);
    hasher_.Add(position.sub);
    hasher_.Add(key);
    hasher_.Add(static_cast<int64_t>(kind));
    if (!replaced) return hasher_.Add(Version());
    const Position deleted_at = replaced->dead_since();
    if (deleted_at == Position()) return hasher_.Add(replaced->version);
    // The key had already been deleted before this change. Treat the tombstone as absent if it is
    // at or before the compaction revision, because some replicas may already have
    // garbage-collected it.
    hasher_.Add(deleted_at.revision > compact_revision_ ? Version{.position = deleted_at}
                                                        : Version());
  }

  const Versions& versions_;
  const Revision compact_revision_;
  Hasher& hasher_;
  ValueReader values_{versions_};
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

absl::StatusOr<uint32_t> HashStore(const Versions& versions, HashedRange range) {
  Hasher hasher;
  hasher.Add(range.revision);
  hasher.Add(range.compact_revision);
  RETURN_IF_ERROR(HashLiveKeys(versions, range.revision, hasher));
  RETURN_IF_ERROR(HashHistory(versions, range, hasher));
  return hasher.Finish();
}

}  // namespace synod::kv
