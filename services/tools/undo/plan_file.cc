#include "services/tools/undo/plan_file.h"

#include <xxhash.h>

#include <cerrno>
#include <utility>

#include "common/base/bytes.h"
#include "common/base/format.h"
#include "common/base/status_macros.h"

namespace synod::undo {
namespace {

constexpr absl::string_view kPlanMagic = "synod-undo-plan\n";
constexpr uint32_t kPlanFormat = 2;
constexpr uint8_t kInfoRecord = 0xff;  // The other payloads start with a Change::Kind.
constexpr size_t kPlanBufferBytes = 1 << 20;

int64_t ReadInt64(ByteReader& reader) {
  return static_cast<int64_t>(reader.ReadFixed<uint64_t>());
}

}  // namespace

PlanWriter::PlanWriter(Sink sink) : sink_(std::move(sink)), buffer_(kPlanMagic) {
  AppendFixed(buffer_, kPlanFormat);
}

absl::Status PlanWriter::Add(const Change& change) {
  std::string payload;
  AppendFixed(payload, static_cast<uint8_t>(change.kind));
  AppendBytes(payload, change.key);
  AppendFixed(payload, static_cast<uint64_t>(change.expected_revision));
  AppendBytes(payload, change.value);
  AppendFixed(payload, static_cast<uint64_t>(change.lease));
  AppendFixed(payload, static_cast<uint8_t>(change.lease_ended));
  AppendFixed(payload, static_cast<uint8_t>(change.current_has_lease));
  AddRecord(payload);
  return buffer_.size() < kPlanBufferBytes ? absl::OkStatus() : sink_(std::exchange(buffer_, {}));
}

absl::Status PlanWriter::Finish(const PlanInfo& info) {
  std::string payload;
  AppendFixed(payload, kInfoRecord);
  AppendBytes(payload, info.cluster_uuid);
  AppendBytes(payload, info.prefix);
  AppendFixed(payload, static_cast<uint64_t>(info.target_revision));
  AppendFixed(payload, static_cast<uint64_t>(info.revision));
  AppendFixed(payload, static_cast<uint8_t>(info.is_exact));
  AddRecord(payload);
  return sink_(buffer_);
}

void PlanWriter::AddRecord(const std::string& payload) {
  checksum_ = XXH3_64bits_withSeed(payload.data(), payload.size(), checksum_);
  AppendFixed(buffer_, checksum_);
  AppendBytes(buffer_, payload);
}

absl::StatusOr<PlanFile> PlanFile::Open(const std::string& path) {
  PlanFile plan(path);
  if (!plan.file_.is_open()) return absl::ErrnoToStatus(errno, "cannot open " + path);
  RETURN_IF_ERROR(plan.Walk([](const Change&) { return absl::OkStatus(); }));
  return plan;
}

template <class T>
absl::StatusOr<T> PlanFile::ReadFixed() {
  const absl::StatusOr<std::string> bytes = Read(sizeof(T));
  if (!bytes.ok()) return bytes.status();
  return ByteReader(*bytes).ReadFixed<T>();
}

absl::Status PlanFile::Walk(absl::FunctionRef<absl::Status(Change)> visit) {
  unread_bytes_ = file_.seekg(0, std::ios::end).tellg();
  file_.seekg(0);
  if (Read(kPlanMagic.size()).value_or("") != kPlanMagic)
    return absl::InvalidArgumentError(path_ + " is not a plan of 'synodctl undo'");
  ASSIGN_OR_RETURN(const auto format, ReadFixed<uint32_t>());
  RETURN_IF_ERROR(CheckFormat(path_, format, kPlanFormat));

  for (uint64_t checksum = 0;;) {
    ASSIGN_OR_RETURN(const auto stored_checksum, ReadFixed<uint64_t>());
    ASSIGN_OR_RETURN(const auto payload_bytes, ReadFixed<uint32_t>());
    ASSIGN_OR_RETURN(const std::string payload, Read(payload_bytes));
    checksum = XXH3_64bits_withSeed(payload.data(), payload.size(), checksum);
    if (checksum != stored_checksum) return DamageError();

    ByteReader reader(payload);
    const auto type = reader.ReadFixed<uint8_t>();
    if (type == kInfoRecord) {
      info_ = {.cluster_uuid = std::string(reader.ReadBytes()),
               .prefix = std::string(reader.ReadBytes()),
               .target_revision = ReadInt64(reader),
               .revision = ReadInt64(reader),
               .is_exact = reader.ReadFixed<uint8_t>() != 0};
      return reader.done() && unread_bytes_ == 0 ? absl::OkStatus() : DamageError();
    }
    Change change = {.kind = static_cast<Change::Kind>(type),
                     .key = std::string(reader.ReadBytes()),
                     .expected_revision = ReadInt64(reader),
                     .value = std::string(reader.ReadBytes()),
                     .lease = ReadInt64(reader),
                     .lease_ended = reader.ReadFixed<uint8_t>() != 0,
                     .current_has_lease = reader.ReadFixed<uint8_t>() != 0};
    if (!reader.done() || change.kind > Change::Kind::kDelete) return DamageError();
    RETURN_IF_ERROR(visit(std::move(change)));
  }
}

absl::StatusOr<std::string> PlanFile::Read(size_t bytes) {
  const auto count = static_cast<std::streamsize>(bytes);
  if (count > unread_bytes_) return DamageError();
  unread_bytes_ -= count;
  std::string data(bytes, '\0');
  if (!file_.read(data.data(), count)) return DamageError();
  return data;
}

absl::Status PlanFile::DamageError() const {
  return absl::InvalidArgumentError(path_ + " is damaged or truncated; create the plan again");
}

}  // namespace synod::undo
