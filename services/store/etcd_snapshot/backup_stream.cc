#include "services/store/etcd_snapshot/backup_stream.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "etcd/mvcc.pb.h"
#include "etcd/stored_lease.pb.h"
#include "services/store/etcd_snapshot/bolt_writer.h"
#include "services/store/etcd_snapshot/etcd_store.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/model/value_compression.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/kv/shard_reads.h"

namespace synod::etcd_snapshot {
namespace {

constexpr size_t kChunkBytes = 256 << 10;
constexpr size_t kLeaseBatchSize = 1024;

// Bucket names in sorted order. To sort the records by bucket, each key is prefixed with the index
// of its bucket in this list.
constexpr std::array<const char*, 6> kBuckets = {kAuthBucket, kRoleBucket,  kUserBucket,
                                                 kKeyBucket,  kLeaseBucket, kMetaBucket};
enum Bucket : char { kAuth, kRoles, kUsers, kKeys, kLeases, kMeta };

absl::Status ToStatus(kv::Error error) {
  if (error == kv::Error::kNone) return absl::OkStatus();
  if (error == kv::Error::kCancelled) return absl::CancelledError("snapshot canceled");
  if (error == kv::Error::kCompacted || error == kv::Error::kFutureRevision)
    return absl::OutOfRangeError("the store does not have the requested revision");
  return kv::ToReadStatus(error);
}

// Memory is bounded, so the builder cannot remember which leases exist. Instead, every key with a
// lease adds a placeholder record. Its rank is above those of the real leases, so it is streamed
// only if the lease is missing.
constexpr uint64_t kFirstPlaceholderRank = uint64_t{1} << 63;

// Keys that were written in different shards can have the same revision and sub-revision. While the
// keys are sorted, the key itself follows the revision key, which makes the order deterministic.
std::string UniqueRevisionKey(const RevisionKey& revision, absl::string_view key) {
  return absl::StrCat(EncodeRevisionKey(revision), key);
}

// Sorts versions by the place of their values in the value log.
class VersionsInLogOrder {
 public:
  explicit VersionsInLogOrder(SortedRecords::Options options) : records_(std::move(options)) {}

  absl::Status Add(absl::string_view key, const kv::Version& version) {
    std::string address;
    AppendBigEndian(address, version.value_address.file);
    AppendBigEndian(address, version.value_address.offset);
    return records_.Add(absl::StrCat(address, key), kv::EncodeNewest({version, {}}));
  }

  // Must be called once, after the last Add().
  absl::Status Visit(kv::VersionVisitor visit) {
    constexpr size_t kAddressBytes = sizeof(uint64_t) + sizeof(uint32_t);
    RETURN_IF_ERROR(records_.FinishAdding());
    for (SortedRecords::Reader reader(records_);;) {
      ASSIGN_OR_RETURN(const bool has_record, reader.Next());
      if (!has_record) return absl::OkStatus();
      kv::NewestRecord record;
      if (!kv::DecodeNewest(reader.value(), &record))
        return absl::InternalError("cannot decode a sorted version");
      if (!visit(reader.key().substr(kAddressBytes), record.version)) return absl::OkStatus();
    }
  }

 private:
  SortedRecords records_;
};

}  // namespace

BackupBuilder::BackupBuilder(std::optional<SortedRecords::Options> options,
                             const kv::ReadView* lease_filter)
    : lease_filter_(lease_filter) {
  if (options) records_ = std::make_unique<SortedRecords>(*std::move(options));
}

absl::Status BackupBuilder::Add(char bucket, absl::string_view key, absl::string_view value) {
  if (only_verifies()) return absl::OkStatus();
  sort_key_.assign(1, bucket).append(key.data(), key.size());
  return records_->Add(sort_key_, value);
}

absl::Status BackupBuilder::AddKey(const kv::KeyValueView& pair, uint32_t sub_revision) {
  return AddKeyRecord(pair, pair.value.size(), sub_revision);
}

// The record consists of the size of the value (u32), an mvccpb::KeyValue without the key and the
// value (bytes), and the value, which is compressed if possible.
absl::Status BackupBuilder::AddKeyRecord(const kv::KeyValueView& pair, size_t value_size,
                                         uint32_t sub_revision) {
  if (pair.lease != 0 && pair.lease != last_placeholder_id_) {
    last_placeholder_id_ = pair.lease;
    RETURN_IF_ERROR(
        AddLeaseRecord({pair.lease, kPlaceholderLeaseTtl}, kFirstPlaceholderRank + lease_count_));
  }
  max_mod_revision_ = std::max(max_mod_revision_, pair.mod_revision);
  mvccpb::KeyValue stored;
  stored.set_create_revision(pair.create_revision);
  stored.set_mod_revision(pair.mod_revision);
  stored.set_version(pair.version);
  stored.set_lease(pair.lease);
  record_.clear();
  AppendFixed(record_, static_cast<uint32_t>(value_size));
  AppendBytes(record_, stored.SerializeAsString());
  const bool compresses =
      !only_verifies() && pair.value.size() == value_size && kv::Compress(pair.value, &block_);
  absl::StrAppend(&record_, compresses ? block_ : pair.value);
  ++key_count_;
  return Add(kKeys, UniqueRevisionKey({pair.mod_revision, sub_revision}, pair.key), record_);
}

absl::Status BackupBuilder::AddVersion(absl::string_view key, const kv::Version& version) {
  // Without shards, a lease and its keys are deleted together, so no lookup is needed.
  const bool filters_leases = lease_filter_ != nullptr && lease_filter_->shard_state() != nullptr;
  if (filters_leases && version.lease != 0) {
    if (last_lease_.lease != version.lease) {
      const auto lease = kv::FindLease(*lease_filter_, version.lease);
      if (!lease) return ToStatus(lease.error());
      last_lease_ = {version.lease, lease->has_value() ? (*lease)->grant_id : 0};
    }
    if (last_lease_.grant_id != version.grant_id) {
      // A root that is behind the key's shard also lacks the leases that it has not granted yet.
      const auto has_ended = kv::HasGrantEnded(*lease_filter_, {version.lease, version.grant_id});
      if (!has_ended) return ToStatus(has_ended.error());
      if (*has_ended || !kv::IsRoot(lease_filter_->shard_state())) {
        ++keys_without_lease_;
        return absl::OkStatus();
      }
    }
  }
  return AddKeyRecord(kv::ViewOf(key, version), version.value_size(), version.position.sub);
}

// Reading the values in key order would take one disk read per key. The order of the value log is
// also close to that of the revisions, so the later merge of the runs reads sequentially too.
absl::Status BackupBuilder::AddKeys(const kv::ReadView& view, const kv::Span& span,
                                    kv::IsCancelled is_cancelled,
                                    std::optional<kv::Revision> revision) {
  absl::Status status;
  const auto succeeds = [&status](const absl::Status& result) {
    status.Update(result);
    return status.ok();
  };
  const auto walk_in_key_order = [&](kv::VersionVisitor visit) {
    succeeds(ToStatus(kv::WalkReadableVersions(view, span, revision.value_or(view.revision()),
                                               visit, is_cancelled, &skipped_keys_)));
  };
  const auto walk = [&](kv::VersionVisitor fetch) {
    if (only_verifies()) return walk_in_key_order(fetch);  // It must not use the disk.
    VersionsInLogOrder sorted(records_->options());
    walk_in_key_order([&](absl::string_view key, const kv::Version& version) {
      const bool has_value = version.value_address.empty() || !version.value.empty();
      return has_value ? fetch(key, version) : succeeds(sorted.Add(key, version));
    });
    if (status.ok()) succeeds(sorted.Visit(fetch));
  };
  const auto add = [&](absl::string_view key, const kv::Version& version) {
    return succeeds(AddVersion(key, version));
  };
  succeeds(ToStatus(kv::FetchReadableValues(view, walk, kv::ValueForm::kStored, add, is_cancelled,
                                            &skipped_keys_)));
  return status;
}

absl::Status BackupBuilder::AddLease(const kv::Lease& lease) {
  // Give later leases lower ranks, so that they replace earlier ones with the same ID.
  return AddLeaseRecord(lease, kFirstPlaceholderRank - 1 - lease_count_);
}

absl::Status BackupBuilder::AddLeaseRecord(const kv::Lease& lease, uint64_t rank) {
  ++lease_count_;
  leasepb::Lease stored;
  stored.set_id(lease.id);
  stored.set_ttl(lease.ttl);
  stored.set_remainingttl(lease.remaining_ttl);
  std::string key = LeaseIdKey(lease.id);
  AppendBigEndian(key, rank);
  return Add(kLeases, key, stored.SerializeAsString());
}

absl::Status BackupBuilder::AddLeasesAndAuth(const kv::ReadView& root) {
  for (int64_t last_lease_id = 0;;) {
    const auto leases = kv::ListLeases(root, last_lease_id, kLeaseBatchSize);
    if (!leases) return ToStatus(leases.error());
    for (const kv::Lease& lease : *leases) RETURN_IF_ERROR(AddLease(lease));
    if (leases->size() < kLeaseBatchSize) return AddAuth(root.auth());
    last_lease_id = leases->back().id;
  }
}

absl::Status BackupBuilder::AddAuth(const kv::AuthStore& auth) {
  const StoredAuth stored = ToStoredAuth(auth);
  for (const auto& [key, value] : stored.auth) RETURN_IF_ERROR(Add(kAuth, key, value));
  for (const auto& [key, value] : stored.roles) RETURN_IF_ERROR(Add(kRoles, key, value));
  for (const auto& [key, value] : stored.users) RETURN_IF_ERROR(Add(kUsers, key, value));
  return absl::OkStatus();
}

absl::Status BackupBuilder::AddClusterUuid(ClusterUuid cluster) {
  return cluster ? Add(kMeta, kClusterUuidKey, cluster.ToString()) : absl::OkStatus();
}

absl::Status BackupBuilder::AddShardMap(absl::string_view map) {
  return map.empty() ? absl::OkStatus() : Add(kMeta, kShardMapKey, map);
}

absl::Status BackupBuilder::CheckDamage(DamagedValues damaged_values) const {
  if (skipped_keys_.empty() || damaged_values == DamagedValues::kSkip) return absl::OkStatus();
  return absl::DataLossError(
      absl::StrCat("damaged keys ", FormatKeyList(skipped_keys_),
                   only_verifies() ? "; " : "; overwrite or delete them, or, ",
                   "to omit them, add --skip-damaged-values to ",
                   only_verifies() ? "the command" : "'synodctl snapshot save'"));
}

absl::StatusOr<std::unique_ptr<BackupStream>> BackupBuilder::Finish(kv::Revision revision,
                                                                    DamagedValues damaged_values,
                                                                    kv::IsCancelled is_cancelled) {
  SYNOD_CHECK(!only_verifies());
  RETURN_IF_ERROR(CheckDamage(damaged_values));
  // For --bump-revision, etcdutl reads the current revision from the last record in the "key"
  // bucket. If no live key was modified at the current revision, add a placeholder record with an
  // empty key at that revision, as etcdutl does.
  if (max_mod_revision_ < revision)
    RETURN_IF_ERROR(Add(kKeys, UniqueRevisionKey({revision}, ""), ""));
  RETURN_IF_ERROR(Add(kMeta, kFinishedCompactionKey, EncodeRevisionKey({revision})));
  RETURN_IF_ERROR(Add(kMeta, kScheduledCompactionKey, EncodeRevisionKey({revision})));
  RETURN_IF_ERROR(Add(kMeta, kStorageVersionKey, kBackupVersion));
  return BackupStream::FromRecords(std::move(records_), revision, skipped_keys_, is_cancelled);
}

std::string FormatKeyList(const kv::SkippedKeys& skipped) {
  constexpr size_t kMaxKeyBytes = 256;  // Escaping can quadruple the size.
  constexpr size_t kMaxListBytes = 2 << 10;
  const auto quote = [&](const std::string& key) {
    return absl::StrCat("\"", absl::CHexEscape(key.substr(0, kMaxKeyBytes)),
                        key.size() > kMaxKeyBytes ? "\"..." : "\"");
  };
  const auto& [keys, ranges] = skipped;
  const size_t count = ranges.size() + keys.size();
  std::string list;
  for (size_t i = 0; i < count; ++i) {
    std::string item = i == 0 ? "" : ", ";
    if (i < ranges.size()) {
      absl::StrAppend(&item, "[", quote(ranges[i].lower), ", ",
                      ranges[i].upper.empty() ? "end" : quote(ranges[i].upper), ")");
    } else {
      item += quote(keys[i - ranges.size()]);
    }
    if (i > 0 && list.size() + item.size() > kMaxListBytes) {
      return absl::StrCat(list, " and ", count - i, " more");
    }
    list += item;
  }
  return list;
}

// Converts the sorted records into bbolt pages.
class BackupStream::PageGenerator {
 public:
  // In a dry run, the pages have the right size, but not the right values.
  PageGenerator(const SortedRecords& records, bool is_dry_run)
      : is_dry_run_(is_dry_run), reader_(records), writer_(&out_) {}

  // Returns about kChunkBytes of pages, or an empty string at the end.
  absl::StatusOr<std::string> Next() {
    out_.reserve(kChunkBytes + kChunkBytes / 2);
    while (!finished_ && out_.size() < kChunkBytes) {
      ASSIGN_OR_RETURN(const bool has_record, reader_.Next());
      const size_t bucket =
          has_record ? static_cast<size_t>(reader_.key()[0]) : kBuckets.size() - 1;
      // Empty buckets must be written too.
      while (buckets_started_ <= bucket) writer_.BeginBucket(kBuckets[buckets_started_++]);
      if (has_record && bucket == kKeys) {
        RETURN_IF_ERROR(AddKey());
      } else if (has_record && bucket == kLeases) {
        AddLeaseUnlessRepeated();
      } else if (has_record) {
        writer_.Add(reader_.key().substr(1), reader_.value());
      } else {
        writer_.Finish();
        finished_ = true;
      }
    }
    return std::exchange(out_, {});
  }

  uint64_t page_count() const { return writer_.page_count(); }

 private:
  // Raises the key's sub-revision as far as necessary to make it unique.
  absl::Status AddKey() {
    RevisionKey key;
    if (!DecodeRevisionKey(reader_.key().substr(1, kRevisionKeyBytes), &key))
      return absl::DataLossError("a key has an invalid revision");
    if (key.revision == last_key_.revision)
      key.sub_revision = std::max(key.sub_revision, last_key_.sub_revision + 1);
    last_key_ = key;
    if (!ExpandKeyRecord(reader_.key().substr(1 + kRevisionKeyBytes), reader_.value())) {
      return absl::DataLossError(
          absl::StrCat("cannot decompress a value of revision ", key.revision,
                       "; overwrite or delete the key that 'synodctl get' reports as damaged"));
    }
    writer_.Add(EncodeRevisionKey(key), message_);
    return absl::OkStatus();
  }

  // Sets `message_` from a result of AddKeyRecord(). An empty record gives an empty message.
  bool ExpandKeyRecord(absl::string_view key, absl::string_view record) {
    ByteReader fields(record);
    const auto value_size = fields.ReadFixed<uint32_t>();
    const absl::string_view other_fields = fields.ReadBytes();
    const absl::string_view value = fields.remaining();
    if (!pair_.ParseFromArray(other_fields.data(), static_cast<int>(other_fields.size())))
      return false;

    pair_.set_key(key.data(), key.size());
    if (is_dry_run_) {
      pair_.mutable_value()->resize(value_size);
    } else if (value.size() == value_size) {
      pair_.set_value(value.data(), value.size());
    } else if (!kv::Decompress(value, value_size, pair_.mutable_value())) {
      return false;
    }
    return pair_.SerializeToString(&message_);
  }

  void AddLeaseUnlessRepeated() {
    const absl::string_view id = reader_.key().substr(1, sizeof(int64_t));
    if (id != last_lease_id_) writer_.Add(id, reader_.value());
    last_lease_id_ = std::string(id);
  }

  const bool is_dry_run_;
  SortedRecords::Reader reader_;
  mvccpb::KeyValue pair_;
  std::string message_;  // The encoded `pair_`.
  RevisionKey last_key_;
  std::string last_lease_id_;
  std::string out_;
  BoltWriter writer_;
  size_t buckets_started_ = 0;  // Index of the next bucket in kBuckets.
  bool finished_ = false;
};

BackupStream::BackupStream() = default;

BackupStream::~BackupStream() = default;

absl::StatusOr<std::unique_ptr<BackupStream>> BackupStream::Create(
    const kv::ReadView& view, SortedRecords::Options options, kv::IsCancelled is_cancelled,
    DamagedValues damaged_values, std::optional<kv::Revision> exact_revision, ClusterUuid cluster) {
  const bool is_revision_fixed = exact_revision.value_or(0) > 0;
  const kv::Revision revision = is_revision_fixed ? *exact_revision : view.revision();
  const bool keeps_keys_of_ended_leases = exact_revision.has_value();
  BackupBuilder builder(std::move(options), keeps_keys_of_ended_leases ? nullptr : &view);
  RETURN_IF_ERROR(builder.AddKeys(view, /*span=*/{}, is_cancelled, revision));
  RETURN_IF_ERROR(builder.AddLeasesAndAuth(view));
  RETURN_IF_ERROR(builder.AddClusterUuid(cluster));
  return builder.Finish(revision, damaged_values, is_cancelled);
}

absl::StatusOr<std::unique_ptr<BackupStream>> BackupStream::FromRecords(
    std::unique_ptr<SortedRecords> records, kv::Revision revision, kv::SkippedKeys skipped_keys,
    kv::IsCancelled is_cancelled) {
  RETURN_IF_ERROR(records->FinishAdding());
  std::unique_ptr<BackupStream> stream(new BackupStream);
  stream->records_ = std::move(records);
  stream->revision_ = revision;
  stream->skipped_keys_ = std::move(skipped_keys);
  RETURN_IF_ERROR(stream->ComputeSize(is_cancelled));
  return stream;
}

// The file header contains the page count, so the pages are first generated in a dry run and
// counted.
absl::Status BackupStream::ComputeSize(kv::IsCancelled is_cancelled) {
  PageGenerator generator(*records_, /*is_dry_run=*/true);
  for (;;) {
    if (is_cancelled()) return ToStatus(kv::Error::kCancelled);
    ASSIGN_OR_RETURN(const std::string chunk, generator.Next());
    if (chunk.empty()) break;
  }
  bytes_left_ = generator.page_count() * BoltWriter::kPageBytes;
  header_ = BoltWriter::FileHeader(generator.page_count());
  page_generator_ = std::make_unique<PageGenerator>(*records_, /*is_dry_run=*/false);
  return absl::OkStatus();
}

absl::StatusOr<std::string> BackupStream::Next() {
  if (hash_sent_) return std::string();
  absl::StatusOr<std::string> chunk = std::exchange(header_, {});
  if (chunk->empty()) chunk = page_generator_->Next();
  if (!chunk.ok()) return chunk;
  if (chunk->empty()) {
    hash_sent_ = true;
    return hash_.Finish();
  }
  hash_.Add(*chunk);
  bytes_left_ -= chunk->size();
  return chunk;
}

}  // namespace synod::etcd_snapshot
