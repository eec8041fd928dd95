#include "services/storage/log/segment.h"

#include <algorithm>
#include <array>
#include <sstream>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/tolerant_read.h"

namespace synod::storage {
namespace {

constexpr uint64_t kVerifyStepBytes = 2 << 20;
constexpr size_t kVerifyReadBytes = 256 << 10;

absl::Status UnreadableRecordError(const std::string& path, const RecordDescriptor& record,
                                   absl::string_view reason) {
  return absl::DataLossError(absl::StrCat(path, ": offset ", record.offset, ": ",
                                          Describe(record.key), ": cannot be read: ", reason));
}

absl::Status CorruptionError(const std::string& path, uint64_t offset, absl::string_view part) {
  return absl::DataLossError(absl::StrCat(path, ": offset ", offset, ": corrupt ", part));
}

// Opens the file by name, because an open handle would hide that the file is gone.
absl::StatusOr<std::unique_ptr<File>> OpenWithSize(Env* env, const std::string& path,
                                                   uint64_t expected_bytes) {
  auto file = env->OpenForReading(path);
  if (absl::IsNotFound(file.status())) return absl::DataLossError(path + ": the file is missing");
  if (!file.ok()) return file;
  ASSIGN_OR_RETURN(const uint64_t bytes, (*file)->Size());
  if (bytes == expected_bytes) return file;
  return absl::DataLossError(
      absl::StrCat(path, ": the file has ", bytes, " bytes instead of ", expected_bytes));
}

}  // namespace

std::string Describe(const RecordKey& key) {
  std::ostringstream out;
  out << "slot " << key.slot;
  if (key.kind == RecordKind::kAccepted) out << ", accepted at ballot " << key.ballot;
  if (key.kind == RecordKind::kLearned) out << ", learned";
  return out.str();
}

uint64_t MaxValueBytes(uint64_t segment_bytes) {
  return segment_bytes - kSegmentHeaderBytes - kBatchHeaderBytes - kDescriptorBytes;
}

Segment::Segment(std::string dir, SegmentIdentity identity, uint64_t bytes,
                 std::unique_ptr<File> records, std::unique_ptr<File> identifiers)
    : dir_(std::move(dir)),
      identity_(identity),
      bytes_(bytes),
      records_file_(std::move(records)),
      identifiers_file_(std::move(identifiers)) {}

void Segment::Restore(const SegmentScan& scan, bool damaged) {
  end_offset_ = scan.end_offset;
  damaged_ = damaged;
  for (const ScannedBatch& batch : scan.batches) {
    for (const ScannedRecord& record : batch.records) TrackRecord(record.descriptor);
  }
}

size_t Segment::CountRecordsThatFit(absl::Span<const LogRecord> records) const {
  if (damaged_) return 0;
  const uint64_t num_free_identifiers =
      IdentifierFileBytes(bytes_) / kIdentifierBytes - num_records_;
  uint64_t needed_bytes = kBatchHeaderBytes;
  size_t count = 0;
  while (count < std::min<uint64_t>(records.size(), num_free_identifiers)) {
    needed_bytes += kDescriptorBytes + records[count].value.bytes().size();
    if (end_offset_ + needed_bytes > bytes_) break;
    ++count;
  }
  return count;
}

absl::StatusOr<std::vector<RecordDescriptor>> Segment::WriteBatch(
    uint64_t sequence, absl::Span<const LogRecord> records) {
  SYNOD_CHECK(CountRecordsThatFit(records) == records.size()) << "segment=" << identity_.id;
  ASSIGN_OR_RETURN(BatchHeader header, WriteRecords(sequence, records));
  RETURN_IF_ERROR(records_file_->Sync());

  std::string identifiers;  // One per record, proving that it existed (record_codec.h).
  identifiers.reserve(records.size() * kIdentifierBytes);
  uint64_t ordinal = num_records_;
  for (const RecordDescriptor& record : header.records) {
    identifiers += EncodeIdentifier(identity_, ordinal++,
                                    {sequence, static_cast<uint32_t>(end_offset_), record});
  }
  RETURN_IF_ERROR(identifiers_file_->WriteAt(num_records_ * kIdentifierBytes, identifiers));
  end_offset_ += RoundUpToSector(header.bytes);
  for (const RecordDescriptor& record : header.records) TrackRecord(record);
  return std::move(header.records);
}

absl::StatusOr<BatchHeader> Segment::WriteRecords(uint64_t sequence,
                                                  absl::Span<const LogRecord> records) {
  // Try direct I/O once. The writer is null if the file system does not support it.
  if (!direct_writer_.has_value()) direct_writer_ = records_file_->NewDirectWriter(end_offset_);
  if (*direct_writer_ == nullptr) {
    EncodedBatch batch = EncodeBatch(identity_, end_offset_, sequence, records);
    RETURN_IF_ERROR(records_file_->WriteAt(end_offset_, batch.bytes));
    return std::move(batch.header);
  }
  static constexpr std::array<char, kSectorBytes> kPadding{};
  EncodedBatch batch = EncodeBatchHeader(identity_, end_offset_, sequence, records);
  std::vector<absl::string_view> pieces;
  pieces.reserve(records.size() + 2);
  pieces.push_back(batch.bytes);
  for (const LogRecord& record : records) pieces.push_back(record.value.bytes());
  pieces.emplace_back(kPadding.data(), RoundUpToSector(batch.header.bytes) - batch.header.bytes);
  RETURN_IF_ERROR((*direct_writer_)->Append(pieces));
  return std::move(batch.header);
}

absl::Status Segment::FinishWriting() {
  direct_writer_.reset();
  if (damaged_) return absl::OkStatus();
  return identifiers_file_->Sync();
}

absl::Status Segment::RewriteTail(const SegmentScan& scan) {
  if (!scan.last_batch.empty()) {
    const uint64_t offset = scan.end_offset - scan.last_batch.size();
    RETURN_IF_ERROR(records_file_->WriteAt(offset, scan.last_batch));
    RETURN_IF_ERROR(records_file_->Sync());
  }
  RETURN_IF_ERROR(identifiers_file_->WriteAt(0, scan.identifiers));
  return identifiers_file_->Sync();
}

absl::StatusOr<paxos::Value> Segment::ReadValue(const RecordDescriptor& record) const {
  const std::string path = RecordsPath(dir_, id());
  // Substitute zeros for unreadable sectors, as the startup scan does. If those sectors contained
  // only zeros anyway, the checksum still matches.
  ASSIGN_OR_RETURN(TolerantReadResult read,
                   ReadTolerantly(*records_file_, record.offset, record.length));
  if (!IsValueIntact(identity_, record, read.bytes)) {
    RETURN_IF_ERROR(read.error);
    return UnreadableRecordError(path, record, "the value does not match its checksum");
  }
  auto value = paxos::Value::Parse(std::move(read.bytes));
  if (!value.ok()) return UnreadableRecordError(path, record, value.status().message());
  return value;
}

// Combines small reads, each of which would go to the device when the page cache is bypassed.
class Segment::BufferedReader {
 public:
  explicit BufferedReader(const File* file) : file_(*file) {}

  // The result is valid until the next call.
  absl::StatusOr<absl::string_view> Read(uint64_t offset, size_t size) {
    if (offset < start_ || offset + size > start_ + buffer_.size()) {
      absl::StatusOr<std::string> bytes = file_.ReadAt(offset, std::max(size, min_read_bytes_));
      // Retry without the readahead, because the unreadable sector may hold no record.
      if (!bytes.ok()) {
        if (min_read_bytes_ > size) bytes = file_.ReadAt(offset, size);
        min_read_bytes_ = 0;
      }
      ASSIGN_OR_RETURN(buffer_, std::move(bytes));
      start_ = offset;
    }
    return absl::string_view(buffer_).substr(offset - start_, size);
  }

 private:
  const File& file_;
  size_t min_read_bytes_ = kVerifyReadBytes;
  uint64_t start_ = 0;
  std::string buffer_;
};

absl::StatusOr<uint64_t> Segment::Verify(Env* env, uint64_t& ordinal) const {
  const std::string path = RecordsPath(dir_, id());
  ASSIGN_OR_RETURN(const auto records, OpenWithSize(env, path, bytes_));
  ASSIGN_OR_RETURN(const auto identifiers,
                   OpenWithSize(env, IdentifiersPath(dir_, id()), IdentifierFileBytes(bytes_)));
  ASSIGN_OR_RETURN(const std::string header, records->ReadAt(0, kSectorBytes));
  if (!DecodeSegmentHeader(path, identity_, header).ok())
    return CorruptionError(path, 0, "segment header");
  uint64_t bytes = 0;
  const uint64_t end_ordinal = num_records_;  // The buffers may predate later records.
  BufferedReader record_reader(records.get());
  BufferedReader identifier_reader(identifiers.get());
  while (ordinal < end_ordinal && bytes < kVerifyStepBytes) {
    ASSIGN_OR_RETURN(const BatchHeader batch,
                     VerifyBatch(record_reader, identifier_reader, ordinal));
    ordinal += batch.records.size();
    bytes += RoundUpToSector(batch.bytes) + batch.records.size() * kIdentifierBytes;
  }
  return bytes;
}

absl::StatusOr<BatchHeader> Segment::VerifyBatch(BufferedReader& records,
                                                 BufferedReader& identifiers,
                                                 uint64_t ordinal) const {
  // The identifiers give the extent of the batch. The first one also gives the number of records,
  // because the first value follows one descriptor per record.
  uint64_t start = 0;
  uint64_t end = 0;
  for (uint64_t i = 0, count = 1; i < count; ++i) {
    const uint64_t offset = (ordinal + i) * kIdentifierBytes;
    ASSIGN_OR_RETURN(const absl::string_view bytes, identifiers.Read(offset, kIdentifierBytes));
    const std::optional<RecordIdentifier> identifier =
        DecodeIdentifier(identity_, ordinal + i, bytes);
    if (!identifier) return CorruptionError(IdentifiersPath(dir_, id()), offset, "identifier");
    start = identifier->batch_offset;
    end = uint64_t{identifier->record.offset} + identifier->record.length;
    if (i == 0) count = (identifier->record.offset - start - kBatchHeaderBytes) / kDescriptorBytes;
  }
  ASSIGN_OR_RETURN(const absl::string_view batch, records.Read(start, end - start));
  std::optional<BatchHeader> header = DecodeBatchHeaderAt(identity_, start, batch);
  if (!header) return CorruptionError(RecordsPath(dir_, id()), start, "batch");
  for (const RecordDescriptor& record : header->records) {
    const auto value = batch.substr(record.offset - start, record.length);
    if (!IsValueIntact(identity_, record, value))
      return CorruptionError(RecordsPath(dir_, id()), record.offset, Describe(record.key));
  }
  return *std::move(header);
}

void Segment::TrackRecord(const RecordDescriptor& record) {
  ++num_records_;
  highest_slot_ = std::max(highest_slot_, record.key.slot);
}

}  // namespace synod::storage
