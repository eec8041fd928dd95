#include "services/backup/backup_stream.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/mvcc.pb.h"
#include "etcd/stored_lease.pb.h"
#include "services/backup/bolt_writer.h"
#include "services/backup/etcd_store.h"
#include "services/backup/stored_auth.h"

namespace synod::backup {
namespace {

constexpr size_t kChunkBytes = 64 << 10;
constexpr size_t kLeaseBatchSize = 1024;

// Bucket names in sorted order. For sorting, each record's key is prefixed with its bucket's index
// in this list.
constexpr std::array<const char*, 6> kBuckets = {kAuthBucket, kRoleBucket,  kUserBucket,
                                                 kKeyBucket,  kLeaseBucket, kMetaBucket};
enum Bucket : char { kAuth, kRoles, kUsers, kKeys, kLeases, kMetas };

absl::Status ToStatus(kv::Error error) {
  if (error == kv::Error::kNone) return absl::OkStatus();
  if (error == kv::Error::kCancelled) return absl::CancelledError("snapshot canceled");
  return absl::DataLossError("cannot read the local store");
}

class RecordCopier {
 public:
  explicit RecordCopier(SortedRecords& records) : records_(records) {}

  // Returns false on failure, in which case status() has the error.
  bool Add(Bucket bucket, absl::string_view key, absl::string_view value) {
    key_.assign(1, bucket);
    key_.append(key.data(), key.size());
    status_ = records_.Add(key_, value);
    return status_.ok();
  }

  bool Add(const kv::KeyValue& kv, uint32_t sub) {
    mvccpb::KeyValue stored;
    stored.set_key(kv.key);
    stored.set_value(kv.value);
    stored.set_create_revision(kv.create_revision);
    stored.set_mod_revision(kv.mod_revision);
    stored.set_version(kv.version);
    stored.set_lease(kv.lease);
    return Add(kKeys, EncodeRevisionKey({kv.mod_revision, sub}), stored.SerializeAsString());
  }

  bool Add(const kv::Lease& lease) {
    leasepb::Lease stored;
    stored.set_id(lease.id);
    stored.set_ttl(lease.ttl);
    stored.set_remainingttl(lease.remaining);
    return Add(kLeases, LeaseIdKey(lease.id), stored.SerializeAsString());
  }

  bool Add(const kv::AuthStore& auth) {
    const StoredAuth stored = ToStored(auth);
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

  SortedRecords& records_;
  std::string key_;
  absl::Status status_;
};

}  // namespace

// Converts the sorted records into bbolt pages.
class BackupStream::Pages {
 public:
  explicit Pages(const SortedRecords& records) : reader_(records), writer_(&out_) {}

  // Returns about kChunkBytes of pages, or an empty string at the end.
  absl::StatusOr<std::string> Next() {
    while (!finished_ && out_.size() < kChunkBytes) {
      const absl::StatusOr<bool> more = reader_.Next();
      if (!more.ok()) return more.status();
      const size_t bucket = *more ? static_cast<size_t>(reader_.key()[0]) : kBuckets.size() - 1;
      // Empty buckets must be written too.
      while (buckets_started_ <= bucket) writer_.BeginBucket(kBuckets[buckets_started_++]);
      if (*more) {
        writer_.Add(reader_.key().substr(1), reader_.value());
      } else {
        writer_.Finish();
        finished_ = true;
      }
    }
    return std::exchange(out_, {});
  }

  uint64_t pages() const { return writer_.pages(); }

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
                                                                   kv::IsCancelled cancelled) {
  std::unique_ptr<BackupStream> stream(new BackupStream(std::move(options)));
  absl::Status status = stream->Copy(view, cancelled);
  if (status.ok()) status = stream->ComputeSize(cancelled);
  if (!status.ok()) return status;
  return stream;
}

absl::Status BackupStream::Copy(const kv::ReadView& view, kv::IsCancelled cancelled) {
  RecordCopier copier(records_);
  kv::Revision newest = 1;
  const kv::Error error = view.Walk(
      [&](const kv::KeyValue& kv, uint32_t sub) {
        newest = std::max(newest, kv.mod_revision);
        return copier.Add(kv, sub);
      },
      cancelled);
  if (!copier.status().ok()) return copier.status();
  if (error != kv::Error::kNone) return ToStatus(error);
  // etcdutl derives the store's revision from the last key version when it bumps the revision. If
  // no live key has the current revision, add a placeholder record with an empty key, as etcdutl
  // does.
  if (newest < view.revision() && !copier.Add(kKeys, EncodeRevisionKey({view.revision()}), "")) {
    return copier.status();
  }
  for (int64_t after = 0;;) {
    const auto leases = view.Leases(after, kLeaseBatchSize);
    if (leases.error != kv::Error::kNone) return ToStatus(leases.error);
    for (const kv::Lease& lease : leases.response) {
      if (!copier.Add(lease)) return copier.status();
    }
    if (leases.response.size() < kLeaseBatchSize) break;
    after = leases.response.back().id;
  }
  const std::string revision = EncodeRevisionKey({view.revision()});
  if (copier.Add(view.auth()) && copier.Add(kMetas, kFinishedCompaction, revision) &&
      copier.Add(kMetas, kScheduledCompaction, revision) &&
      copier.Add(kMetas, kStorageVersion, kBackupVersion)) {
    return records_.Seal();
  }
  return copier.status();
}

// The file header contains the page count, so a dry run is needed to compute it.
absl::Status BackupStream::ComputeSize(kv::IsCancelled cancelled) {
  Pages pages(records_);
  for (;;) {
    if (cancelled()) return ToStatus(kv::Error::kCancelled);
    const absl::StatusOr<std::string> chunk = pages.Next();
    if (!chunk.ok()) return chunk.status();
    if (chunk->empty()) break;
  }
  bytes_left_ = pages.pages() * BoltWriter::kPageBytes;
  header_ = BoltWriter::FileHeader(pages.pages());
  pages_ = std::make_unique<Pages>(records_);
  return absl::OkStatus();
}

absl::StatusOr<std::string> BackupStream::Next() {
  if (hash_sent_) return std::string();
  absl::StatusOr<std::string> chunk = std::exchange(header_, {});
  if (chunk->empty()) chunk = pages_->Next();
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
