#include "services/tools/archive/archive_reader.h"

#include <algorithm>
#include <list>
#include <memory>

#include "common/base/status_macros.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {

absl::StatusOr<std::vector<Catalog>> FindCatalogs(ObjectStore& store,
                                                  const std::string& cluster_uuid) {
  const ClusterUuid cluster = ClusterUuid::Parse(cluster_uuid).value_or(ClusterUuid());
  if (!cluster_uuid.empty() && !cluster) {
    return absl::InvalidArgumentError(
        "invalid --cluster-uuid; copy it from 'synodctl backup list'");
  }
  ASSIGN_OR_RETURN(std::vector<Catalog> catalogs, Catalog::LoadAll(store, cluster));
  if (!catalogs.empty()) return catalogs;
  return absl::NotFoundError(cluster ? "the location has no archive of cluster " + cluster_uuid
                                     : "the location has no archive; check its path, or use "
                                       "'synodctl snapshot status' if it holds snapshots");
}

// Presents the parts of a base as one file. A walk over a snapshot is sequential, except that it
// occasionally reads a branch page in a later part.
class ArchiveReader::PartCache {
 public:
  PartCache(ArchiveReader* reader, absl::Span<const Object> parts)
      : reader_(*reader), parts_(parts) {
    for (const Object& part : parts) offsets_.push_back(size() + static_cast<uint64_t>(part.bytes));
  }

  uint64_t size() const { return offsets_.back(); }

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t bytes) {
    std::string data;
    for (uint64_t next = offset; data.size() < bytes && next < size();
         next = offset + data.size()) {
      const auto start = std::ranges::upper_bound(offsets_, next) - 1;
      RETURN_IF_ERROR(MoveToFront(static_cast<size_t>(start - offsets_.begin())));
      data.append(entries_.front().contents, next - *start, bytes - data.size());
    }
    return data;
  }

 private:
  static constexpr size_t kCapacity = 3;

  struct Entry {
    size_t index;
    std::string contents;
  };

  absl::Status MoveToFront(size_t index) {
    if (const auto entry = std::ranges::find(entries_, index, &Entry::index);
        entry != entries_.end()) {
      entries_.splice(entries_.begin(), entries_, entry);
      return absl::OkStatus();
    }
    if (entries_.size() == kCapacity) entries_.pop_back();
    auto contents = reader_.Read(parts_[index]);
    RETURN_IF_ERROR(reader_.NoteResult(parts_[index], contents.status()));
    entries_.push_front({index, *std::move(contents)});
    return absl::OkStatus();
  }

  ArchiveReader& reader_;
  const absl::Span<const Object> parts_;
  std::vector<uint64_t> offsets_ = {0};  // The start of each part, and the end of the last one.
  std::list<Entry> entries_;             // The most recently used first.
};

absl::StatusOr<std::string> ArchiveReader::Read(const Object& object) {
  EnvelopeInfo info;
  absl::StatusOr<std::string> contents = ReadObject(store_, object, identities_, &info);
  if (contents.ok() && !identities_.empty() && info.recipients.empty()) ++unencrypted_reads_;
  const absl::MutexLock lock(&mutex_);
  if (!contents.ok() && !absl::IsDataLoss(contents.status())) unread_ = object;
  return contents;
}

std::optional<Object> ArchiveReader::TakeUnread() {
  const absl::MutexLock lock(&mutex_);
  return std::exchange(unread_, std::nullopt);
}

void ArchiveReader::ReportProgress(absl::Span<const absl::Span<const Object>> objects,
                                   ProgressCallback callback) {
  on_progress_ = std::move(callback);
  remaining_bytes_ = 0;
  for (const absl::Span<const Object> series : objects) {
    for (const Object& object : series) remaining_bytes_ += static_cast<uint64_t>(object.bytes);
  }
}

absl::Status ArchiveReader::NoteResult(const Object& object, absl::Status status) {
  const uint64_t bytes = std::min(static_cast<uint64_t>(object.bytes), remaining_bytes_);
  if (on_progress_) on_progress_(bytes, remaining_bytes_ -= bytes);
  if (absl::IsDataLoss(status)) {
    catalog_.MarkDamaged(object, status.message());
    damage_.push_back({object, std::string(status.message())});
  }
  return status;
}

absl::Status ArchiveReader::ReadSegments(absl::Span<const Object> segments, RecordVisitor visit) {
  const auto read = [&](const Object& segment) { return Read(segment); };
  return TransferEach(segments, read, [&](const Object& segment, const Transferred& contents) {
    RETURN_IF_ERROR(NoteResult(segment, contents.status()));
    for (ByteReader input(*contents); !input.done();) {
      const std::optional<Record> record = ReadRecord(input);
      if (!record)
        return NoteResult(segment, absl::DataLossError(segment.Name() + " is malformed"));
      RETURN_IF_ERROR(visit(*record));
    }
    return absl::OkStatus();
  });
}

absl::StatusOr<etcd_snapshot::BoltFile> ArchiveReader::OpenBase(absl::Span<const Object> base) {
  RETURN_IF_ERROR(NoteResult(base.back(), Read(base.back()).status()));
  const auto cache = std::make_shared<PartCache>(this, base.first(base.size() - 1));
  return etcd_snapshot::BoltFile::Open(
      [cache](uint64_t offset, size_t bytes) { return cache->ReadAt(offset, bytes); },
      cache->size());
}

absl::Status ArchiveReader::Verify(absl::Span<const Object> objects) {
  const auto check = [&](const Object& object) -> Transferred {
    if (!identities_.empty()) return Read(object);
    RETURN_IF_ERROR(CheckObject(store_, object).status());
    return std::string();
  };
  return TransferEach(objects, check, [&](const Object& object, const Transferred& result) {
    NoteResult(object, result.status()).IgnoreError();
    return absl::OkStatus();
  });
}

absl::Status ArchiveReader::VerifyAll() {
  for (const auto& [id, series] : catalog_.series()) {
    if (series.is_run() || series.is_base()) RETURN_IF_ERROR(Verify(series.objects));
  }
  if (damage_.empty()) return absl::OkStatus();
  ASSIGN_OR_RETURN(catalog_, Catalog::Load(store_, catalog_.cluster()));
  for (const auto& [object, problem] : damage_) catalog_.MarkDamaged(object, problem);
  return absl::OkStatus();
}

}  // namespace synod::archive
