#include "services/tools/undo/plan_file.h"

#include <xxhash.h>

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/etcd_snapshot/backup_file.h"

namespace synod::undo {
namespace {

// The name includes the format version, so the envelope rejects a plan with other records.
constexpr char kPlanEnvelopeName[] = "undo-plan-3";
constexpr uint8_t kInfoRecord = 0xff;  // The other payloads start with a Change::Kind.

int64_t ReadInt64(ByteReader& reader) {
  return static_cast<int64_t>(reader.ReadFixed<uint64_t>());
}

// Returns the payload of the record at `offset`, and advances `offset` to the next record.
absl::StatusOr<std::string> ReadPayload(const archive::EnvelopeContents& contents,
                                        uint64_t& offset) {
  ASSIGN_OR_RETURN(const std::string prefix, contents.read(offset, sizeof(uint32_t)));
  const auto length = ByteReader(prefix).ReadFixed<uint32_t>();
  offset += sizeof(uint32_t) + length;
  return contents.read(offset - length, length);
}

absl::Status InvalidPlanError(const std::string& path, absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat(
      path, " is not a plan of 'synodctl undo', or is damaged (", reason, "); make a new plan"));
}

// Only the envelope's own verdicts show damage. A failed read says nothing about the plan.
absl::Status ExplainPlanError(const std::string& path, const absl::Status& error) {
  if (!absl::IsAborted(error)) return InvalidPlanError(path, error.message());
  return absl::UnknownError(absl::StrCat(path, ": ", error.message()));
}

}  // namespace

PlanWriter::PlanWriter(archive::EnvelopeWriter::Sink sink)
    : envelope_(kPlanEnvelopeName, /*recipients=*/{}, std::move(sink)) {}

absl::Status PlanWriter::Add(const Change& change) {
  std::string payload;
  AppendFixed(payload, static_cast<uint8_t>(change.kind));
  AppendBytes(payload, change.key);
  AppendFixed(payload, static_cast<uint64_t>(change.expected_revision));
  AppendBytes(payload, change.value);
  AppendFixed(payload, static_cast<uint64_t>(change.lease));
  AppendFixed(payload, static_cast<uint8_t>(change.lease_ended));
  AppendFixed(payload, static_cast<uint8_t>(change.current_has_lease));
  return AddRecord(payload);
}

absl::Status PlanWriter::Finish(const PlanInfo& info) {
  std::string payload;
  AppendFixed(payload, kInfoRecord);
  AppendBytes(payload, info.cluster_uuid);
  AppendBytes(payload, info.prefix);
  AppendFixed(payload, static_cast<uint64_t>(info.target_revision));
  AppendFixed(payload, static_cast<uint64_t>(info.revision));
  AppendFixed(payload, static_cast<uint8_t>(info.is_exact));
  RETURN_IF_ERROR(AddRecord(payload));
  return envelope_.Finish();
}

absl::Status PlanWriter::AddRecord(const std::string& payload) {
  std::string record;
  AppendBytes(record, payload);
  return envelope_.Write(record);
}

absl::StatusOr<PlanFile> PlanFile::Open(const std::string& path) {
  const auto file = etcd_snapshot::OpenBackupBytes(path, /*on_read=*/[](uint64_t) {});
  if (!file.ok())
    return absl::Status(file.status().code(), absl::StrCat(path, ": ", file.status().message()));
  const auto read = [bytes = *file](uint64_t offset, size_t size) -> absl::StatusOr<std::string> {
    auto data = bytes.read(offset, size);
    if (!data.ok()) return absl::AbortedError(data.status().message());
    return data;
  };
  const auto contents = archive::OpenEnvelope(kPlanEnvelopeName, read, /*identities=*/{});
  if (!contents.ok()) return ExplainPlanError(path, contents.status());
  PlanFile plan(path, *contents);
  RETURN_IF_ERROR(plan.Walk([](const Change&) { return absl::OkStatus(); }));  // Sets `info_`.
  return plan;
}

absl::Status PlanFile::Walk(absl::FunctionRef<absl::Status(Change)> visit) {
  const absl::Status malformed = InvalidPlanError(path_, "malformed record");
  for (uint64_t offset = 0, digest = 0;;) {
    const absl::StatusOr<std::string> payload = ReadPayload(contents_, offset);
    if (!payload.ok()) return ExplainPlanError(path_, payload.status());
    digest = XXH3_64bits_withSeed(payload->data(), payload->size(), digest);
    ByteReader reader(*payload);
    const auto type = reader.ReadFixed<uint8_t>();
    if (type == kInfoRecord) {
      digest_ = digest;
      info_ = {.cluster_uuid = std::string(reader.ReadBytes()),
               .prefix = std::string(reader.ReadBytes()),
               .target_revision = ReadInt64(reader),
               .revision = ReadInt64(reader),
               .is_exact = reader.ReadFixed<uint8_t>() != 0};
      return reader.done() && offset == contents_.bytes ? absl::OkStatus() : malformed;
    }
    Change change = {.kind = static_cast<Change::Kind>(type),
                     .key = std::string(reader.ReadBytes()),
                     .expected_revision = ReadInt64(reader),
                     .value = std::string(reader.ReadBytes()),
                     .lease = ReadInt64(reader),
                     .lease_ended = reader.ReadFixed<uint8_t>() != 0,
                     .current_has_lease = reader.ReadFixed<uint8_t>() != 0};
    if (!reader.done() || change.kind > Change::Kind::kDelete) return malformed;
    RETURN_IF_ERROR(visit(std::move(change)));
  }
}

}  // namespace synod::undo
