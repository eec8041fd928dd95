#include "services/store/etcd_snapshot/backup_file.h"

#include <fcntl.h>
#include <isa-l/crc.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <cerrno>
#include <limits>
#include <memory>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/io_error.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "common/thread/thread.h"
#include "etcd/mvcc.pb.h"
#include "etcd/stored_lease.pb.h"
#include "services/store/etcd_snapshot/etcd_store.h"
#include "services/store/kv/store_import.h"

namespace synod::etcd_snapshot {
namespace {

// The size of a bbolt file is always a multiple of this value. If a snapshot has 32 extra bytes,
// they are a SHA-256 trailer.
constexpr uint64_t kSectorBytes = 512;

// A chunk stays in the processor's cache, and below malloc's threshold for mmap.
constexpr size_t kHashChunkBytes = 120 << 10;

// Higher revisions are rejected, so that the restored store's revision cannot overflow.
constexpr kv::Revision kMaxRevision = kv::Revision{1} << 60;

absl::Status CorruptionError(absl::string_view what) {
  return absl::DataLossError(absl::StrCat("corrupt snapshot: ", what));
}

class ReadOnlyFile {
 public:
  explicit ReadOnlyFile(int descriptor) : descriptor_(descriptor) {}
  ~ReadOnlyFile() { close(descriptor_); }
  ReadOnlyFile(const ReadOnlyFile&) = delete;
  ReadOnlyFile& operator=(const ReadOnlyFile&) = delete;

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t bytes) const {
    std::string data(bytes, '\0');
    size_t bytes_read = 0;
    while (bytes_read < bytes) {
      const ssize_t n = pread(descriptor_, data.data() + bytes_read, bytes - bytes_read,
                              static_cast<off_t>(offset + bytes_read));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return IoError(errno, "cannot read file");
      if (n == 0) break;
      bytes_read += static_cast<size_t>(n);
    }
    data.resize(bytes_read);
    return data;
  }

 private:
  const int descriptor_;
};

// Verifies the SHA-256 trailer. `bytes` is the file size without the trailer.
absl::Status CheckHash(const BoltFile::ReadAtFunction& read, uint64_t bytes) {
  Sha256 hash;
  for (uint64_t offset = 0; offset < bytes;) {
    ASSIGN_OR_RETURN(
        const auto chunk,
        read(offset, static_cast<size_t>(std::min<uint64_t>(kHashChunkBytes, bytes - offset))));
    if (chunk.empty()) return CorruptionError("file was truncated while being read");
    hash.Add(chunk);
    offset += chunk.size();
  }
  ASSIGN_OR_RETURN(const auto expected, read(bytes, Sha256::kDigestBytes));
  if (hash.Finish() == expected) return absl::OkStatus();
  return CorruptionError("SHA-256 mismatch; copy or save the snapshot again");
}

// Returns the CRC-32C of all records, and passes those of kKeyBucket to `visit_key_record`.
absl::StatusOr<uint32_t> HashAndVisit(const BoltFile& backup, BoltFile::Visitor visit_key_record) {
  uint32_t crc = ~uint32_t{0};
  const auto add = [&crc](absl::string_view bytes) {  // BoltFile limits the size to 1 GiB.
    crc = crc32_iscsi(reinterpret_cast<unsigned char*>(const_cast<char*>(bytes.data())),
                      static_cast<int>(bytes.size()), crc);
  };
  for (const auto& [bucket, root] : backup.buckets()) {
    const bool has_keys = bucket == kKeyBucket;
    add(bucket);
    RETURN_IF_ERROR(backup.Walk(bucket, [&](absl::string_view key, absl::string_view value) {
      add(key);
      add(value);
      return has_keys ? visit_key_record(key, value) : absl::OkStatus();
    }));
  }
  return ~crc;
}

absl::StatusOr<std::string> FindValue(const BoltFile& backup, const std::string& bucket,
                                      absl::string_view target_key) {
  std::string found_value;
  RETURN_IF_ERROR(backup.Walk(bucket, [&](absl::string_view key, absl::string_view value) {
    if (key == target_key) found_value = std::string(value);
    return absl::OkStatus();
  }));
  return found_value;
}

// `kv.key()` is empty for the placeholder record that etcdutl writes to bump the revision.
using KeyRecordVisitor =
    absl::FunctionRef<absl::Status(const RevisionKey& revision_key, const mvccpb::KeyValue& kv)>;

// Returns a visitor of kKeyBucket that passes the decoded records to `visit`. It reuses one
// message, so that a record needs no allocation.
auto KeyRecordDecoder(KeyRecordVisitor visit) {
  return [visit, kv = std::make_shared<mvccpb::KeyValue>()](absl::string_view key,
                                                            absl::string_view value) {
    RevisionKey revision_key;
    if (!DecodeRevisionKey(key, &revision_key) || revision_key.revision > kMaxRevision ||
        value.size() > std::numeric_limits<int>::max() ||
        !kv->ParseFromArray(value.data(), static_cast<int>(value.size()))) {
      return CorruptionError(
          absl::StrCat("invalid key-value record at revision ", revision_key.revision));
    }
    return visit(revision_key, *kv);
  };
}

// Visits all key versions in revision order.
absl::Status WalkKeyRecords(const BoltFile& backup, KeyRecordVisitor visit) {
  return backup.Walk(kKeyBucket, KeyRecordDecoder(visit));
}

absl::Status CheckPutRecord(const RevisionKey& revision_key, const mvccpb::KeyValue& kv) {
  if (kv.mod_revision() != revision_key.revision || kv.create_revision() < 1 ||
      kv.create_revision() > revision_key.revision || kv.version() < 1 ||
      revision_key.sub_revision > std::numeric_limits<uint32_t>::max()) {
    return CorruptionError(
        absl::StrCat("inconsistent key metadata at revision ", revision_key.revision));
  }
  return absl::OkStatus();
}

absl::Status ImportVersion(const RevisionKey& revision_key, const mvccpb::KeyValue& kv,
                           kv::StoreImporter& store) {
  if (kv.key().empty()) return absl::OkStatus();
  if (revision_key.is_tombstone) return store.Delete(kv.key());
  RETURN_IF_ERROR(CheckPutRecord(revision_key, kv));
  return store.Put({.key = kv.key(),
                    .value = kv.value(),
                    .create_revision = kv.create_revision(),
                    .mod_revision = kv.mod_revision(),
                    .version = kv.version(),
                    .lease = kv.lease()},
                   static_cast<uint32_t>(revision_key.sub_revision));
}

absl::Status ReadBucket(const BoltFile& backup, const char* bucket, StoredAuth::Records& records) {
  return backup.Walk(bucket, [&records](absl::string_view key, absl::string_view value) {
    records.emplace(key, value);
    return absl::OkStatus();
  });
}

}  // namespace

absl::StatusOr<BoltFile> OpenBackup(const std::string& path, HashCheck check,
                                    ReadProgressCallback on_read, const Inspection& inspect) {
  ASSIGN_OR_RETURN(const BackupBytes file, OpenBackupBytes(path, std::move(on_read)));
  return OpenBackup(file, check, inspect);
}

absl::StatusOr<BackupBytes> OpenBackupBytes(const std::string& path, ReadProgressCallback on_read) {
  const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return IoError(errno, "cannot open file");
  const auto file = std::make_shared<const ReadOnlyFile>(descriptor);
  struct stat file_stat;
  if (fstat(descriptor, &file_stat) != 0) return IoError(errno, "cannot stat file");
  if (S_ISFIFO(file_stat.st_mode)) {
    return absl::InvalidArgumentError(
        "a snapshot is read more than once, so it cannot come from a pipe; save it as a file");
  }
  const BoltFile::ReadAtFunction read = [file, on_read](uint64_t offset, size_t bytes) {
    absl::StatusOr<std::string> chunk = file->ReadAt(offset, bytes);
    if (chunk.ok()) on_read(chunk->size());
    return chunk;
  };
  return BackupBytes{read, static_cast<uint64_t>(file_stat.st_size), /*is_thread_safe=*/true};
}

absl::StatusOr<BoltFile> OpenBackup(const BackupBytes& file, HashCheck check,
                                    const Inspection& inspect) {
  const bool has_hash = file.size % kSectorBytes == Sha256::kDigestBytes;
  const uint64_t bytes = file.size - (has_hash ? Sha256::kDigestBytes : 0);
  // Parse before checking the hash, to get a clearer error if the file is not a snapshot at all.
  ASSIGN_OR_RETURN(BoltFile backup, BoltFile::Open(file.read, bytes));
  if (!has_hash && check == HashCheck::kRequired) {
    return absl::FailedPreconditionError(
        "snapshot has no SHA-256 trailer: it is truncated or was copied from a data directory; "
        "use --skip-hash-check to accept such a copy");
  }

  absl::Status hash_status;
  absl::Status inspection_status;
  ParallelFor("snapshot-check", /*count=*/2, file.is_thread_safe ? 2 : 1, [&](size_t pass) {
    if (pass == 0 && has_hash && check != HashCheck::kSkipped)
      hash_status = CheckHash(file.read, bytes);
    if (pass == 1 && inspect) inspection_status = inspect(backup);
  });
  RETURN_IF_ERROR(hash_status);
  RETURN_IF_ERROR(inspection_status);
  return backup;
}

absl::StatusOr<uint32_t> HashRecords(const BoltFile& backup) {
  return HashAndVisit(backup,
                      [](absl::string_view, absl::string_view) { return absl::OkStatus(); });
}

absl::Status WalkVersions(const BoltFile& backup,
                          absl::FunctionRef<absl::Status(const kv::KeyValueView&)> visit) {
  return WalkKeyRecords(backup, [&](const RevisionKey& revision_key, const mvccpb::KeyValue& kv) {
    if (kv.key().empty()) return absl::OkStatus();
    if (revision_key.is_tombstone)
      return visit({.key = kv.key(), .mod_revision = revision_key.revision});
    RETURN_IF_ERROR(CheckPutRecord(revision_key, kv));
    return visit(
        {kv.key(), kv.value(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()});
  });
}

absl::Status WalkLeases(const BoltFile& backup,
                        absl::FunctionRef<absl::Status(const kv::Lease&)> visit) {
  return backup.Walk(kLeaseBucket, [&](absl::string_view key, absl::string_view value) {
    leasepb::Lease lease;
    if (!lease.ParseFromArray(value.data(), static_cast<int>(value.size())) || lease.id() == 0 ||
        key != LeaseIdKey(lease.id()) || lease.ttl() < 1 || lease.ttl() > kv::kMaxLeaseTtl ||
        lease.remainingttl() < 0 || lease.remainingttl() > lease.ttl()) {
      return CorruptionError("invalid lease record");
    }
    return visit({lease.id(), lease.ttl(), lease.remainingttl()});
  });
}

absl::StatusOr<kv::Revision> ReadCompactRevision(const BoltFile& backup) {
  kv::Revision max_revision = 0;
  for (const char* name : {kFinishedCompactionKey, kScheduledCompactionKey}) {
    ASSIGN_OR_RETURN(const std::string bytes, FindValue(backup, kMetaBucket, name));
    if (bytes.empty()) continue;
    RevisionKey key;
    if (!DecodeRevisionKey(bytes, &key) || key.revision > kMaxRevision) {
      return CorruptionError("invalid compaction revision");
    }
    max_revision = std::max(max_revision, key.revision);
  }
  return max_revision;
}

absl::StatusOr<std::string> ReadClusterUuid(const BoltFile& backup) {
  return FindValue(backup, kMetaBucket, kClusterUuidKey);
}

absl::StatusOr<std::string> ReadShardMap(const BoltFile& backup) {
  return FindValue(backup, kMetaBucket, kShardMapKey);
}

absl::StatusOr<kv::AuthStore> ReadAuthStore(const BoltFile& backup) {
  StoredAuth stored;
  RETURN_IF_ERROR(ReadBucket(backup, kAuthBucket, stored.auth));
  RETURN_IF_ERROR(ReadBucket(backup, kRoleBucket, stored.roles));
  RETURN_IF_ERROR(ReadBucket(backup, kUserBucket, stored.users));
  return FromStoredAuth(stored);
}

absl::StatusOr<BackupStatus> GetBackupStatus(const BoltFile& backup) {
  BackupStatus result;
  absl::flat_hash_set<uint64_t> live_key_hashes;
  const auto count = [&](const RevisionKey& revision_key, const mvccpb::KeyValue& kv) {
    result.revision = std::max(result.revision, revision_key.revision);
    if (kv.key().empty()) return absl::OkStatus();
    const uint64_t key_hash = XXH3_64bits(kv.key().data(), kv.key().size());
    revision_key.is_tombstone ? live_key_hashes.erase(key_hash)
                              : live_key_hashes.insert(key_hash).second;
    return absl::OkStatus();
  };
  ASSIGN_OR_RETURN(result.hash, HashAndVisit(backup, KeyRecordDecoder(count)));
  ASSIGN_OR_RETURN(const kv::Revision compact_revision, ReadCompactRevision(backup));
  ASSIGN_OR_RETURN(result.version, FindValue(backup, kMetaBucket, kStorageVersionKey));
  result.revision = std::max(result.revision, compact_revision);
  result.key_count = static_cast<int64_t>(live_key_hashes.size());
  result.size_bytes = backup.bytes();
  return result;
}

absl::Status Import(const BoltFile& backup, const ImportOptions& options, storage::Engine* engine) {
  ASSIGN_OR_RETURN(const kv::Revision compact_revision, ReadCompactRevision(backup));
  kv::Revision max_revision = std::max<kv::Revision>(1, compact_revision);
  kv::StoreImporter store(engine);
  RETURN_IF_ERROR(
      WalkKeyRecords(backup, [&](const RevisionKey& revision_key, const mvccpb::KeyValue& kv) {
        max_revision = std::max(max_revision, revision_key.revision);
        return ImportVersion(revision_key, kv, store);
      }));
  RETURN_IF_ERROR(WalkLeases(backup, [&](kv::Lease lease) {
    if (options.is_standby) lease.remaining_ttl = 0;  // etcd goes on renewing the lease.
    return store.AddLease(lease);
  }));
  ASSIGN_OR_RETURN(const kv::AuthStore auth, ReadAuthStore(backup));
  RETURN_IF_ERROR(store.SetAuthStore(auth));
  if (options.is_standby) {
    ASSIGN_OR_RETURN(const std::string bytes, FindValue(backup, kAuthBucket, kAuthRevisionKey));
    if (bytes.size() != sizeof(uint64_t)) return CorruptionError("invalid auth revision");
    store.MakeStandby(static_cast<int64_t>(ReadBigEndian<uint64_t>(bytes)));
  }
  if (options.revision_bump < 0 || options.revision_bump > kMaxRevision) {
    return absl::InvalidArgumentError("revision bump must be between 0 and 2^60");
  }
  return store.Finish(
      {max_revision + options.revision_bump, options.applied, options.configurations});
}

}  // namespace synod::etcd_snapshot
