#include "services/backup/backup_stream.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "etcd/mvcc.pb.h"
#include "etcd/stored_lease.pb.h"
#include "services/backup/bolt_writer.h"
#include "services/backup/etcd_store.h"

namespace synod::backup {
namespace {

constexpr size_t kChunkBytes = 64 << 10;
constexpr size_t kLeaseBatchSize = 1024;

// Bucket names in sorted order. To sort the records by bucket, each key is prefixed with the index
// of its bucket in this list.
constexpr std::array<const char*, 6> kBuckets = {kAuthBucket, kRoleBucket,  kUserBucket,
                                                 kKeyBucket,  kLeaseBucket, kMetaBucket};
enum Bucket : char { kAuth, kRoles, kUsers, kKeys, kLeases, kMeta };

absl::Status ToStatus(kv::Error error) {
  if (error == kv::Error::kNone) return absl::OkStatus();
  if (error == kv::Error::kCancelled) return absl::CancelledError("snapshot canceled");
  return absl::DataLossError("cannot read the local store");
}

class RecordCopier {
 public:
  // If `records` is null, the records are discarded.
  explicit RecordCopier(SortedRecords* records) : records_(records) {}

  // Returns false on failure, in which case status() returns the error.
  bool Add(Bucket bucket, absl::string_view key, absl::string_view value) {
    if (records_ == nullptr) return true;
    key_.assign(1, bucket);
    key_.append(key.data(), key.size());
    status_ = records_->Add(key_, value);
    return status_.ok();
  }

  bool Add(const kv::KeyValue& kv, uint32_t sub_revision) {
    mvccpb::KeyValue stored;
    stored.set_key(kv.key);
    stored.set_value(kv.value);
    stored.set_create_revision(kv.create_revision);
    stored.set_mod_revision(kv.mod_revision);
    stored.set_version(kv.version);
    stored.set_lease(kv.lease);
    return Add(kKeys, EncodeRevisionKey({kv.mod_revision, sub_revision}),
               stored.SerializeAsString());
  }

  bool Add(const kv::Lease& lease) {
    leasepb::Lease stored;
    stored.set_id(lease.id);
    stored.set_ttl(lease.ttl);
    stored.set_remainingttl(lease.remaining_ttl);
    return Add(kLeases, LeaseIdKey(lease.id), stored.SerializeAsString());
  }

  bool Add(const kv::AuthStore& auth) {
    const StoredAuth stored = ToStoredAuth(auth);
    return Add(kAuth, stored.auth) && Add(kRoles, stored.roles) && Add(kUsers, stored.users);
  }

  const absl::Status& status() const { return status_; }

 private:
  bool Add(Bucket bucket, const StoredAuth::Records& records) {
    for (const auto& [key, value] : records) {
      if (!Add(bucket, key, value)) return false;
    }
    return true;
  }

  SortedRecords* const records_;
  std::string key_;
  absl::Status status_;
};

// Returns the keys that were skipped. `records` may be null.
absl::StatusOr<kv::SkippedKeys> CopyRecords(const kv::ReadView& view, kv::IsCancelled is_cancelled,
                                            DamagedValues damaged_values, SortedRecords* records) {
  RecordCopier copier(records);
  kv::SkippedKeys damaged_keys;
  kv::Revision max_mod_revision = 1;
  const kv::Error error = view.Walk(
      [&](const kv::KeyValue& kv, uint32_t sub_revision) {
        max_mod_revision = std::max(max_mod_revision, kv.mod_revision);
        return copier.Add(kv, sub_revision);
      },
      is_cancelled, &damaged_keys);
  if (!copier.status().ok()) return copier.status();
  if (error != kv::Error::kNone) return ToStatus(error);
  if (!damaged_keys.empty() && damaged_values == DamagedValues::kFail) {
    return absl::DataLossError(
        absl::StrCat("damaged keys ", FormatKeyList(damaged_keys),
                     "; to omit them, add --skip-damaged-values to ",
                     records == nullptr ? "the command" : "'synodctl snapshot save'"));
  }
  // For --bump-revision, etcdutl reads the current revision from the last record in the "key"
  // bucket. If no live key was modified at the current revision, add a placeholder record with an
  // empty key at that revision, as etcdutl does.
  if (max_mod_revision < view.revision() &&
      !copier.Add(kKeys, EncodeRevisionKey({view.revision()}), "")) {
    return copier.status();
  }
  for (int64_t last_lease_id = 0;;) {
    const auto leases = view.Leases(last_lease_id, kLeaseBatchSize);
    if (leases.error != kv::Error::kNone) return ToStatus(leases.error);
    for (const kv::Lease& lease : leases.response) {
      if (!copier.Add(lease)) return copier.status();
    }
    if (leases.response.size() < kLeaseBatchSize) break;
    last_lease_id = leases.response.back().id;
  }
  const std::string revision = EncodeRevisionKey({view.revision()});
  if (copier.Add(view.auth()) && copier.Add(kMeta, kFinishedCompactionKey, revision) &&
      copier.Add(kMeta, kScheduledCompactionKey, revision) &&
      copier.Add(kMeta, kStorageVersionKey, kBackupVersion)) {
    return damaged_keys;
  }
  return copier.status();
}

}  // namespace

absl::StatusOr<kv::SkippedKeys> VerifyStore(const kv::ReadView& view, kv::IsCancelled is_cancelled,
                                            DamagedValues damaged_values) {
  return CopyRecords(view, is_cancelled, damaged_values, /*records=*/nullptr);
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
  explicit PageGenerator(const SortedRecords& records) : reader_(records), writer_(&out_) {}

  // Returns about kChunkBytes of pages, or an empty string at the end.
  absl::StatusOr<std::string> Next() {
    while (!finished_ && out_.size() < kChunkBytes) {
      ASSIGN_OR_RETURN(const bool has_record, reader_.Next());
      const size_t bucket =
          has_record ? static_cast<size_t>(reader_.key()[0]) : kBuckets.size() - 1;
      // Empty buckets must be written too.
      while (buckets_started_ <= bucket) writer_.BeginBucket(kBuckets[buckets_started_++]);
      if (has_record) {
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
  SortedRecords::Reader reader_;
  std::string out_;
  BoltWriter writer_;
  size_t buckets_started_ = 0;  // Index of the next bucket in kBuckets.
  bool finished_ = false;
};

BackupStream::BackupStream(SortedRecords::Options options) : records_(std::move(options)) {}

BackupStream::~BackupStream() = default;

absl::StatusOr<std::unique_ptr<BackupStream>> BackupStream::Create(const kv::ReadView& view,
                                                                   SortedRecords::Options options,
                                                                   kv::IsCancelled is_cancelled,
                                                                   DamagedValues damaged_values) {
  std::unique_ptr<BackupStream> stream(new BackupStream(std::move(options)));
  ASSIGN_OR_RETURN(stream->skipped_keys_,
                   CopyRecords(view, is_cancelled, damaged_values, &stream->records_));
  RETURN_IF_ERROR(stream->records_.FinishAdding());
  RETURN_IF_ERROR(stream->ComputeSize(is_cancelled));
  return stream;
}

// The file header contains the page count, so the pages are first generated in a dry run and
// counted.
absl::Status BackupStream::ComputeSize(kv::IsCancelled is_cancelled) {
  PageGenerator generator(records_);
  for (;;) {
    if (is_cancelled()) return ToStatus(kv::Error::kCancelled);
    ASSIGN_OR_RETURN(const std::string chunk, generator.Next());
    if (chunk.empty()) break;
  }
  bytes_left_ = generator.page_count() * BoltWriter::kPageBytes;
  header_ = BoltWriter::FileHeader(generator.page_count());
  page_generator_ = std::make_unique<PageGenerator>(records_);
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

}  // namespace synod::backup
