#include "services/store/kv/read/state_hash.h"

#include <xxhash.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {
namespace {

class Hasher {
 public:
  Hasher(const Versions& versions, OmittedValues* omitted) : values_(versions), omitted_(omitted) {
    XXH3_64bits_reset(state_.get());
  }

  void Add(int64_t number) { XXH3_64bits_update(state_.get(), &number, sizeof number); }
  void Add(absl::string_view bytes) {
    Add(static_cast<int64_t>(bytes.size()));
    XXH3_64bits_update(state_.get(), bytes.data(), bytes.size());
  }
  absl::Status Add(absl::string_view key, Version version) {
    Add(version.position.revision);
    Add(version.position.sub);
    Add(version.create_revision);
    Add(version.version);
    Add(version.lease);
    const bool uses_digest = version.value_size() >= kMinDigestedBytes;
    const ValueLocation location{version.value_address.file, version.value_address.offset};
    if (const auto cached = digests_.find(location); uses_digest && cached != digests_.end()) {
      Add(cached->second);
      return absl::OkStatus();
    }
    if (absl::Status status = values_.Fetch(key, &version); !status.ok())
      return IsLostValue(status) && Omit(key, version.position) ? absl::OkStatus() : status;
    if (!uses_digest) {
      Add(version.value);
      return absl::OkStatus();
    }
    const auto digest =
        static_cast<int64_t>(XXH3_64bits(version.value.data(), version.value.size()));
    if (digests_.size() == kMaxCachedDigests) digests_.clear();
    digests_.emplace(location, digest);
    Add(digest);
    return absl::OkStatus();
  }
  uint32_t Finish() const { return static_cast<uint32_t>(XXH3_64bits_digest(state_.get())); }

 private:
  bool Omit(absl::string_view key, Position position) {
    if (omitted_ == nullptr || omitted_->count == kMaxOmittedValues) return false;
    if (omitted_->count++ == 0) omitted_->first_key = std::string(key);
    const std::string id = HistoryKey(position, key);
    omitted_->digest += XXH3_64bits(id.data(), id.size());
    return true;
  }

  static constexpr uint32_t kMaxOmittedValues = 1000;
  // A value of this size contributes its digest, which is cached. Puts with `ignore_value` could
  // otherwise make the hash read one value any number of times.
  static constexpr size_t kMinDigestedBytes = 16 << 10;
  static constexpr size_t kMaxCachedDigests = 100'000;

  using ValueLocation = std::pair<uint64_t, uint32_t>;  // file and offset in the value log

  struct StateDeleter {
    void operator()(XXH3_state_t* state) const { XXH3_freeState(state); }
  };
  const std::unique_ptr<XXH3_state_t, StateDeleter> state_{XXH3_createState()};
  ValueReader values_;
  OmittedValues* const omitted_;
  absl::flat_hash_map<ValueLocation, int64_t> digests_;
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
                                   OmittedValues* omitted) {
  Hasher hasher(versions, omitted);
  hasher.Add(range.revision);
  hasher.Add(range.compact_revision);
  RETURN_IF_ERROR(HashLiveKeys(versions, range.revision, hasher));
  RETURN_IF_ERROR(HashHistory(versions, range, hasher));
  return hasher.Finish();
}

}  // namespace synod::kv
