#include "services/backup/backup_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <limits>
#include <memory>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/str_cat.h"
#include "common/sha256.h"
#include "etcd/mvcc.pb.h"
#include "etcd/stored_lease.pb.h"
#include "services/backup/etcd_store.h"
#include "services/backup/stored_rights.h"
#include "services/kv/store_import.h"

namespace synod::backup {
namespace {

// A file is a whole number of pages, and the hash behind it is not.
constexpr uint64_t kSectorBytes = 512;

constexpr size_t kReadBytes = 1 << 20;

// Far from where numbers end: 2^60.
constexpr kv::Revision kMostRevision = kv::Revision{1} << 60;

absl::Status Damaged(absl::string_view what) {
  return absl::DataLossError(absl::StrCat("damaged: ", what));
}

class OpenFile {
 public:
  explicit OpenFile(int descriptor) : descriptor_(descriptor) {}
  ~OpenFile() { close(descriptor_); }
  OpenFile(const OpenFile&) = delete;
  OpenFile& operator=(const OpenFile&) = delete;

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t bytes) const {
    std::string read(bytes, '\0');
    size_t done = 0;
    while (done < bytes) {
      const ssize_t n =
          pread(descriptor_, read.data() + done, bytes - done, static_cast<off_t>(offset + done));
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return absl::ErrnoToStatus(errno, "cannot be read");
      if (n == 0) break;
      done += static_cast<size_t>(n);
    }
    read.resize(done);
    return read;
  }

 private:
  const int descriptor_;
};

// `bytes` without the hash.
absl::Status CheckHash(const BoltFile::ReadAt& read, uint64_t bytes) {
  Sha256 hash;
  for (uint64_t at = 0; at < bytes;) {
    const auto piece = read(at, static_cast<size_t>(std::min<uint64_t>(kReadBytes, bytes - at)));
    if (!piece.ok()) return piece.status();
    if (piece->empty()) return Damaged("it becomes shorter while it is read");
    hash.Add(*piece);
    at += piece->size();
  }
  const auto expected = read(bytes, Sha256::kBytes);
  if (!expected.ok()) return expected.status();
  if (hash.Finish() == *expected) return absl::OkStatus();
  return Damaged("it does not have the SHA-256 that it ends with; copy or save it once more");
}

class Crc32c {
 public:
  void Add(absl::string_view bytes) {
    for (const char c : bytes) crc_ = table()[(crc_ ^ static_cast<uint8_t>(c)) & 0xff] ^ crc_ >> 8;
  }
  uint32_t value() const { return ~crc_; }

 private:
  static const std::array<uint32_t, 256>& table() {
    static const std::array<uint32_t, 256> table = [] {
      std::array<uint32_t, 256> made;
      for (uint32_t i = 0; i < made.size(); ++i) {
        uint32_t crc = i;
        for (int bit = 0; bit < 8; ++bit) crc = crc >> 1 ^ ((crc & 1) != 0 ? 0x82F63B78 : 0);
        made[i] = crc;
      }
      return made;
    }();
    return table;
  }

  uint32_t crc_ = 0xffffffff;
};

absl::StatusOr<std::string> Find(const BoltFile& backup, const std::string& bucket,
                                 absl::string_view wanted) {
  std::string found;
  const absl::Status status =
      backup.Walk(bucket, [&](absl::string_view key, absl::string_view value) {
        if (key == wanted) found = std::string(value);
        return absl::OkStatus();
      });
  if (!status.ok()) return status;
  return found;
}

// Of the last compaction, or 0. The store was there, whatever is left of it.
absl::StatusOr<kv::Revision> CompactedRevision(const BoltFile& backup) {
  kv::Revision newest = 0;
  for (const char* name : {kFinishedCompaction, kScheduledCompaction}) {
    const absl::StatusOr<std::string> bytes = Find(backup, kMetaBucket, name);
    if (!bytes.ok()) return bytes.status();
    if (bytes->empty()) continue;
    RevisionKey key;
    if (!DecodeRevisionKey(*bytes, &key)) return Damaged("the revision of its last compaction");
    newest = std::max(newest, key.revision);
  }
  return newest;
}

// Visits what was written to keys, in order. etcdutl raises a revision by a version of no key:
// `pair.key` is empty then.
absl::Status WalkVersions(
    const BoltFile& backup,
    absl::FunctionRef<absl::Status(const RevisionKey& at, const mvccpb::KeyValue& pair)> visit) {
  return backup.Walk(kKeyBucket, [&](absl::string_view key, absl::string_view value) {
    RevisionKey at;
    mvccpb::KeyValue pair;
    if (!DecodeRevisionKey(key, &at) || at.revision > kMostRevision ||
        value.size() > std::numeric_limits<int>::max() ||
        !pair.ParseFromArray(value.data(), static_cast<int>(value.size()))) {
      return Damaged(absl::StrCat("a version at revision ", at.revision));
    }
    return visit(at, pair);
  });
}

absl::Status ImportVersion(const RevisionKey& at, const mvccpb::KeyValue& pair,
                           kv::StoreImport& store) {
  if (pair.key().empty()) return absl::OkStatus();
  if (at.deleted) return store.Delete(pair.key());
  if (pair.mod_revision() != at.revision || pair.create_revision() < 1 ||
      pair.create_revision() > at.revision || pair.version() < 1 ||
      at.sub > std::numeric_limits<uint32_t>::max()) {
    return Damaged(absl::StrCat("the numbers of a version at revision ", at.revision));
  }
  return store.Put({.key = pair.key(),
                    .value = pair.value(),
                    .create_revision = pair.create_revision(),
                    .mod_revision = pair.mod_revision(),
                    .version = pair.version(),
                    .lease = pair.lease()},
                   static_cast<uint32_t>(at.sub));
}

absl::Status ImportLeases(const BoltFile& backup, kv::StoreImport& store) {
  return backup.Walk(kLeaseBucket, [&](absl::string_view key, absl::string_view value) {
    leasepb::Lease lease;
    if (!lease.ParseFromArray(value.data(), static_cast<int>(value.size())) || lease.id() == 0 ||
        key != LeaseIdKey(lease.id()) || lease.ttl() < 1 || lease.ttl() > kv::kMaxLeaseTtl ||
        lease.remainingttl() < 0 || lease.remainingttl() > lease.ttl()) {
      return Damaged("a lease");
    }
    return store.AddLease({lease.id(), lease.ttl(), lease.remainingttl()});
  });
}

absl::Status Read(const BoltFile& backup, const char* bucket, StoredRights::Records& records) {
  return backup.Walk(bucket, [&records](absl::string_view key, absl::string_view value) {
    records.emplace(key, value);
    return absl::OkStatus();
  });
}

absl::Status ImportRights(const BoltFile& backup, kv::StoreImport& store) {
  StoredRights stored;
  absl::Status status = Read(backup, kAuthBucket, stored.auth);
  if (status.ok()) status = Read(backup, kRoleBucket, stored.roles);
  if (status.ok()) status = Read(backup, kUserBucket, stored.users);
  if (!status.ok()) return status;
  const absl::StatusOr<kv::Rights> rights = FromStored(stored);
  return rights.ok() ? store.SetRights(*rights) : rights.status();
}

}  // namespace

absl::StatusOr<BoltFile> OpenBackup(const std::string& path, HashCheck check, OnRead on_read) {
  const int descriptor = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (descriptor < 0) return absl::ErrnoToStatus(errno, "cannot be opened");
  const auto file = std::make_shared<const OpenFile>(descriptor);
  struct stat about;
  if (fstat(descriptor, &about) != 0) return absl::ErrnoToStatus(errno, "cannot be looked at");
  const BoltFile::ReadAt read = [file, on_read](uint64_t offset, size_t bytes) {
    absl::StatusOr<std::string> piece = file->ReadAt(offset, bytes);
    if (piece.ok()) on_read(piece->size());
    return piece;
  };
  auto bytes = static_cast<uint64_t>(about.st_size);
  const bool hashed = bytes % kSectorBytes == Sha256::kBytes;
  if (hashed) bytes -= Sha256::kBytes;
  // What is wrong with a file that is none is better said by the reader.
  absl::StatusOr<BoltFile> backup = BoltFile::Open(read, bytes);
  if (!backup.ok() || check == HashCheck::kSkipped) return backup;
  if (!hashed && check == HashCheck::kRequired) {
    return absl::FailedPreconditionError(
        "it does not end with a SHA-256: either it is cut off, or a copy of a member's database, "
        "which --skip-hash-check takes as it is");
  }
  if (hashed) {
    if (absl::Status status = CheckHash(read, bytes); !status.ok()) return status;
  }
  return backup;
}

absl::StatusOr<uint32_t> HashRecords(const BoltFile& backup) {
  Crc32c hash;
  for (const auto& [bucket, root] : backup.buckets()) {
    hash.Add(bucket);
    const absl::Status status =
        backup.Walk(bucket, [&](absl::string_view key, absl::string_view value) {
          hash.Add(key);
          hash.Add(value);
          return absl::OkStatus();
        });
    if (!status.ok()) return status;
  }
  return hash.value();
}

absl::StatusOr<BackupStatus> Examine(const BoltFile& backup) {
  const absl::StatusOr<uint32_t> hash = HashRecords(backup);
  if (!hash.ok()) return hash.status();
  BackupStatus found;
  absl::flat_hash_set<uint64_t> live;  // hashes of keys
  const absl::Status status =
      WalkVersions(backup, [&](const RevisionKey& at, const mvccpb::KeyValue& pair) {
        found.revision = std::max(found.revision, at.revision);
        if (pair.key().empty()) return absl::OkStatus();
        const uint64_t key = XXH3_64bits(pair.key().data(), pair.key().size());
        at.deleted ? live.erase(key) : live.insert(key).second;
        return absl::OkStatus();
      });
  if (!status.ok()) return status;
  const absl::StatusOr<kv::Revision> compacted = CompactedRevision(backup);
  if (!compacted.ok()) return compacted.status();
  absl::StatusOr<std::string> version = Find(backup, kMetaBucket, kStorageVersion);
  if (!version.ok()) return version.status();
  found.revision = std::max(found.revision, *compacted);
  found.hash = *hash;
  found.keys = static_cast<int64_t>(live.size());
  found.bytes = backup.bytes();
  found.version = *std::move(version);
  return found;
}

absl::Status Import(const BoltFile& backup, const ImportOptions& options, storage::Engine* engine) {
  const absl::StatusOr<kv::Revision> compacted = CompactedRevision(backup);
  if (!compacted.ok()) return compacted.status();
  kv::Revision newest = std::max<kv::Revision>(1, *compacted);
  kv::StoreImport store(engine);
  absl::Status status =
      WalkVersions(backup, [&](const RevisionKey& at, const mvccpb::KeyValue& pair) {
        newest = std::max(newest, at.revision);
        return ImportVersion(at, pair, store);
      });
  if (status.ok()) status = ImportLeases(backup, store);
  if (status.ok()) status = ImportRights(backup, store);
  if (!status.ok()) return status;
  if (options.raise < 1 || options.raise > kMostRevision) {
    return absl::InvalidArgumentError("the revision cannot be raised by so much");
  }
  return store.Finish({newest + options.raise, options.applied, options.configurations});
}

}  // namespace synod::backup
