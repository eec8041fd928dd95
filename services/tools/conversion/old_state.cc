#include "services/tools/conversion/old_state.h"

#include <rocksdb/db.h>

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/functional/function_ref.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/storage/engine/rocksdb_compat.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/engine/rocksdb_manifest.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/store/kv/command/converted.h"
#include "services/store/kv/dedup/session.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/state_machine.h"
#include "services/tools/conversion/copy_file.h"
#include "services/tools/conversion/errors.h"
#include "services/tools/conversion/old_records.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::conversion {
namespace {

using storage::Column;

constexpr uint32_t kOldStateFormat = 11;  // Cluster version 6.
constexpr int64_t kOldWrongShardError = 43;
constexpr size_t kBatchBytes = 4 << 20;
constexpr int kMaxOpenTables = 64;

class OldDatabase {
 public:
  using Visitor = absl::FunctionRef<absl::Status(absl::string_view key, absl::string_view value)>;

  OldDatabase() = default;
  OldDatabase(const OldDatabase&) = delete;
  OldDatabase& operator=(const OldDatabase&) = delete;
  ~OldDatabase() {
    for (rocksdb::ColumnFamilyHandle* column : columns_) db_->DestroyColumnFamilyHandle(column);
  }

  absl::Status Open(const std::string& dir) {
    RETURN_IF_ERROR(storage::CheckRocksdbManifest(dir));
    rocksdb::DBOptions options;
    options.max_open_files = kMaxOpenTables;
    std::vector<rocksdb::ColumnFamilyDescriptor> columns;
    for (const char* name : {"default", "current", "history", "values"})
      columns.emplace_back(name, rocksdb::ColumnFamilyOptions());
    return storage::FromRocksdb(
        storage::OpenDatabaseReadOnly(db_, options, dir, columns, &columns_), "open " + dir);
  }

  absl::StatusOr<std::string> GetMeta(const std::string& key) const {
    return Get(columns_.front(), key);
  }
  absl::StatusOr<std::string> GetValue(kv::Position position, absl::string_view key) const {
    return Get(columns_.back(), kv::HistoryKey(position, key));
  }

  // Visits the records from `first_key` on, in descending order.
  absl::Status Walk(Column column, const std::string& first_key, Visitor visit) const {
    const rocksdb::Slice lower_bound(first_key);
    rocksdb::ReadOptions options;
    options.iterate_lower_bound = &lower_bound;
    const std::unique_ptr<rocksdb::Iterator> it(
        db_->NewIterator(options, columns_[static_cast<size_t>(column)]));
    for (it->SeekToLast(); it->Valid(); it->Prev()) {
      RETURN_IF_ERROR(
          visit({it->key().data(), it->key().size()}, {it->value().data(), it->value().size()}));
    }
    return storage::FromRocksdb(it->status(), "read the old state");
  }

 private:
  absl::StatusOr<std::string> Get(rocksdb::ColumnFamilyHandle* column,
                                  const std::string& key) const {
    std::string value;
    RETURN_IF_ERROR(storage::FromRocksdb(db_->Get({}, column, key, &value), "read the old state"));
    return value;
  }

  std::unique_ptr<rocksdb::DB> db_;
  std::vector<rocksdb::ColumnFamilyHandle*> columns_;  // Those of Column, and then the values.
};

// Writes records and values to an engine in batches.
class BatchWriter {
 public:
  explicit BatchWriter(storage::Engine& engine) : engine_(engine) {}

  storage::ValueExtent AppendValue(absl::string_view value) {
    return storage::AppendValueRecord(engine_.value_log_tail(), value, values_);
  }

  absl::Status Put(Column column, absl::string_view key, absl::string_view value) {
    batch_->Put(column, key, value);
    record_bytes_ += key.size() + value.size();
    return record_bytes_ + values_.size() < kBatchBytes ? absl::OkStatus() : WriteBatch();
  }

  absl::Status Finish() {
    RETURN_IF_ERROR(WriteBatch());
    return engine_.Flush();
  }

 private:
  absl::Status WriteBatch() {
    batch_->AppendValues(values_);
    RETURN_IF_ERROR(engine_.Write(*batch_));
    if (engine_.value_log_tail().size >= kv::StateMachine::Options().value_file_bytes)
      engine_.SealValueLogTail();
    batch_ = engine_.NewBatch();
    values_.clear();
    record_bytes_ = 0;
    return absl::OkStatus();
  }

  storage::Engine& engine_;
  std::unique_ptr<storage::EngineBatch> batch_ = engine_.NewBatch();
  std::string values_;
  size_t record_bytes_ = 0;
};

// Converts the columns kCurrent and kHistory, and moves all values to the value log.
class VersionConverter {
 public:
  VersionConverter(const OldDatabase& old, kv::Revision compact_revision, storage::Engine& engine)
      : old_(old), compact_revision_(compact_revision), writer_(engine) {}

  absl::Status Run() {
    const std::string start = kv::HistoryKey({std::max<kv::Revision>(compact_revision_, 0), 0});
    RETURN_IF_ERROR(old_.Walk(Column::kHistory, start, [this](auto key, auto bytes) {
      return NoteIncompletePut(key, bytes);
    }));
    RETURN_IF_ERROR(old_.Walk(Column::kCurrent, "",
                              [this](auto key, auto bytes) { return ConvertNewest(key, bytes); }));
    RETURN_IF_ERROR(old_.Walk(Column::kHistory, start,
                              [this](auto key, auto bytes) { return ConvertHistory(key, bytes); }));
    return writer_.Finish();
  }

 private:
  absl::Status NoteIncompletePut(absl::string_view history_key, absl::string_view bytes) {
    OldHistoryRecord old;
    if (!DecodeOldHistory(bytes, old)) return kv::CorruptRecordError("history", history_key);
    if (old.record.kind == kv::HistoryRecord::Kind::kPut && !old.record.written)
      incomplete_puts_.emplace(history_key, std::nullopt);
    return absl::OkStatus();
  }

  absl::Status ConvertNewest(absl::string_view key, absl::string_view bytes) {
    OldNewestRecord old;
    if (!DecodeOldNewest(bytes, old)) return kv::CorruptRecordError("version", key);
    kv::Version& version = old.record.version;
    const absl::string_view inline_value = version.value;
    RETURN_IF_ERROR(ConvertVersion(key, old.value_position, version));
    if (inline_value.size() <= small_value_threshold_) version.value = inline_value;
    return writer_.Put(Column::kCurrent, key, kv::EncodeNewest(old.record));
  }

  absl::Status ConvertHistory(absl::string_view history_key, absl::string_view bytes) {
    OldHistoryRecord old;
    kv::Position position;
    absl::string_view key;
    if (!kv::DecodeHistoryKey(history_key, &position, &key) || !DecodeOldHistory(bytes, old))
      return kv::CorruptRecordError("history", history_key);
    kv::HistoryRecord& record = old.record;

    // The value that was replaced at the compaction revision is compacted, and may be gone.
    if (position.revision == compact_revision_ && old.replaced_value_position != kv::Position())
      record.replaced.reset();
    if (record.replaced)
      RETURN_IF_ERROR(ConvertVersion(key, old.replaced_value_position, record.replaced->version));

    if (record.written) {
      RETURN_IF_ERROR(ConvertVersion(key, old.written_value_position, *record.written));
    } else if (const auto put = incomplete_puts_.extract(history_key)) {
      // The version is in kCurrent or in a newer history record, and both have been converted.
      if (!put.mapped()) return kv::CorruptRecordError("put without a version", history_key);
      record.written = put.mapped();
    }
    return writer_.Put(Column::kHistory, history_key, kv::EncodeHistory(record));
  }

  // Leaves `version` with an address in the value log instead of a value.
  absl::Status ConvertVersion(absl::string_view key, kv::Position value_position,
                              kv::Version& version) {
    if (version.value_address.empty() && value_position != kv::Position()) {
      ASSIGN_OR_RETURN(const std::string value, old_.GetValue(value_position, key));
      version.value_address = writer_.AppendValue(value);
    } else if (version.value_address.empty() && !version.value.empty()) {
      version.value_address = writer_.AppendValue(version.value);
    }
    version.value = {};

    const auto put = incomplete_puts_.find(kv::HistoryKey(version.position, key));
    if (put != incomplete_puts_.end()) put->second = version;
    return absl::OkStatus();
  }

  const OldDatabase& old_;
  const kv::Revision compact_revision_;
  const size_t small_value_threshold_ = kv::StateMachine::Options().small_value_threshold;
  BatchWriter writer_;
  // The puts whose history record lacks the written version, by their keys in kHistory.
  absl::btree_map<std::string, std::optional<kv::Version>> incomplete_puts_;
};

absl::StatusOr<kv::State> ReadOldState(const OldDatabase& old) {
  ASSIGN_OR_RETURN(const std::string format_bytes, old.GetMeta(kv::kFormatKey));
  uint32_t format = 0;
  if (!kv::DecodeFormat(format_bytes, &format) || format > kOldStateFormat)
    return kv::CorruptRecordError("format number", kv::kFormatKey);
  if (format < kOldStateFormat) return NotFinalizedError();

  ASSIGN_OR_RETURN(const std::string state_bytes, old.GetMeta(kv::kStateKey));
  kv::State state;
  state.log_digest = kv::kConvertedLogDigest;
  kv::Revision lost_revision = 0;
  if (!DecodeOldState(state_bytes, state, lost_revision))
    return kv::CorruptRecordError("state", kv::kStateKey);
  if (lost_revision > std::max<kv::Revision>(state.compact_revision, 0)) {
    return absl::FailedPreconditionError(
        absl::StrCat("this member has lost its history up to revision ", lost_revision,
                     "; run 'synodctl compaction ", lost_revision,
                     "' with release 1.1.0, and then convert all members again"));
  }
  return state;
}

// Sessions store the numbers of kv::Error, of which one has been removed.
absl::StatusOr<std::string> ConvertSession(absl::string_view key, absl::string_view bytes) {
  kv::FieldReader<void> reader(bytes, /*max_depth=*/0);
  kv::SessionRecord session;
  kv::SessionRecord::Fields(reader, session);
  if (!reader.done()) return kv::CorruptRecordError("session", key);
  for (kv::SessionSlot& slot : session.slots) {
    if (slot.entry.error == kOldWrongShardError)
      slot.entry.error = static_cast<int64_t>(kv::Error::kWrongShard);
  }
  return kv::EncodeRecord(session);
}

absl::StatusOr<std::string> ConvertMetaRecord(absl::string_view key, absl::string_view bytes,
                                              const kv::State& state) {
  if (key == kv::kFormatKey) return kv::EncodeFormat(state.cluster_version);
  if (key == kv::kStateKey) return kv::EncodeState(state);
  if (absl::StartsWith(key, "kv.dedup.session.")) return ConvertSession(key, bytes);
  if (key != kv::kShardStateKey) return std::string(bytes);

  sharding::v1::ShardState shard;
  if (!shard.ParseFromString(std::string(bytes))) return kv::CorruptRecordError("shard", key);
  shard.DiscardUnknownFields();
  return shard.SerializeAsString();
}

// The metadata includes the manifest of the value log, whose format has not changed.
absl::Status ConvertMeta(const OldDatabase& old, const kv::State& state, const std::string& dir) {
  ASSIGN_OR_RETURN(const auto engine, storage::OpenRocksdbEngine({.dir = dir}));
  BatchWriter writer(*engine);
  RETURN_IF_ERROR(old.Walk(Column::kMeta, "", [&](auto key, auto bytes) -> absl::Status {
    if (key == "kv.digest_revision" || absl::StartsWith(key, "kv.replaced."))
      return absl::OkStatus();
    ASSIGN_OR_RETURN(const std::string converted, ConvertMetaRecord(key, bytes, state));
    return writer.Put(Column::kMeta, key, converted);
  }));
  return writer.Finish();
}

absl::Status CopyValueLog(const std::string& old_dir, const std::string& new_dir) {
  storage::Env* const env = storage::Env::Posix();
  ASSIGN_OR_RETURN(const std::vector<std::string> names, env->List(old_dir));
  for (const std::string& name : names) {
    if (name.starts_with(std::string(storage::kValueFilePrefix)))
      RETURN_IF_ERROR(CopyFile(old_dir, new_dir, name));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<ConvertedState> ConvertState(const std::string& old_dir,
                                            const std::string& new_dir) {
  OldDatabase old;
  RETURN_IF_ERROR(old.Open(old_dir));
  ASSIGN_OR_RETURN(const kv::State state, ReadOldState(old));

  // An engine reads the manifest of its value log only when it is opened.
  RETURN_IF_ERROR(ConvertMeta(old, state, new_dir));
  RETURN_IF_ERROR(CopyValueLog(old_dir, new_dir));
  ASSIGN_OR_RETURN(auto engine, storage::OpenRocksdbEngine({.dir = new_dir}));
  RETURN_IF_ERROR(VersionConverter(old, state.compact_revision, *engine).Run());

  // Fail now, not when the node starts.
  RETURN_IF_ERROR(kv::StateMachine::Open(engine.get(), {}).status());
  return ConvertedState{std::move(engine), state};
}

}  // namespace synod::conversion
