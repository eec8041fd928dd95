#include "services/tools/archive/object_io.h"

#include <algorithm>
#include <atomic>
#include <iterator>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/thread/work_pool.h"

namespace synod::archive {
namespace {

constexpr size_t kMaxHeadBytes = 1024;
constexpr size_t kMaxConcurrentTransfers = 32;
constexpr size_t kMaxBatchObjects = 1024;
constexpr int64_t kMaxBatchBytes = 16 << 20;

absl::StatusOr<std::string> GetEnvelope(ObjectStore& store, const Object& object) {
  const std::string name = object.Name();
  absl::StatusOr<std::string> envelope = store.Get(name);
  const absl::Status& status = envelope.status();
  if (absl::IsNotFound(status)) return absl::DataLossError(name + " is missing");
  // Callers take that code for a missing key.
  if (absl::IsFailedPrecondition(status)) return absl::UnknownError(status.message());
  return envelope;
}

absl::Status WithObjectName(const std::string& name, const absl::Status& status) {
  if (status.ok()) return status;
  return {absl::IsDataLoss(status) ? status.code() : absl::StatusCode::kFailedPrecondition,
          absl::StrCat(name, ": ", status.message())};
}

bool EndsTransfers(const Transferred& result) {
  return !result.ok() && !absl::IsDataLoss(result.status());
}

absl::StatusOr<std::vector<Transferred>> TransferBatch(
    absl::Span<const Object> objects, absl::FunctionRef<Transferred(const Object&)> transfer) {
  std::vector<Transferred> results(objects.size(), std::string());
  std::atomic<bool> has_failed = false;
  {
    WorkPool pool("transfer", static_cast<int>(std::min(objects.size(), kMaxConcurrentTransfers)),
                  objects.size());
    for (size_t i = 0; i < objects.size(); ++i) {
      pool.Post([&, i] {
        if (!has_failed) results[i] = transfer(objects[i]);
        if (EndsTransfers(results[i])) has_failed = true;
      });
    }
  }
  if (has_failed) return std::ranges::find_if(results, EndsTransfers)->status();
  return results;
}

}  // namespace

absl::Status WriteObject(ObjectStore& store, const Object& object, absl::string_view contents,
                         absl::Span<const Recipient> recipients) {
  const std::string name = object.Name();
  RETURN_IF_ERROR(ValidateObject(name, contents.size()));
  return store.Put(name, Seal(name, contents, recipients));
}

absl::Status WriteHead(ObjectStore& store, const HeadContents& head) {
  return WriteObject(store, head.newest.Head(), head.Encode(), /*recipients=*/{});
}

absl::StatusOr<std::string> ReadObject(ObjectStore& store, const Object& object,
                                       absl::Span<const Identity> identities, EnvelopeInfo* info) {
  const std::string name = object.Name();
  ASSIGN_OR_RETURN(const std::string envelope, GetEnvelope(store, object));
  const bool is_head = object.kind == Object::Kind::kHead;
  const size_t bytes = is_head ? kMaxHeadBytes : static_cast<size_t>(object.bytes);
  absl::StatusOr<std::string> contents = Unseal(name, envelope, identities, bytes, info);
  RETURN_IF_ERROR(WithObjectName(name, contents.status()));
  if (!is_head && contents->size() != bytes) return absl::DataLossError(name + " is too short");
  return contents;
}

absl::StatusOr<EnvelopeInfo> CheckObject(ObjectStore& store, const Object& object) {
  const std::string name = object.Name();
  ASSIGN_OR_RETURN(const std::string envelope, GetEnvelope(store, object));
  absl::StatusOr<EnvelopeInfo> info = VerifyEnvelope(name, envelope);
  RETURN_IF_ERROR(WithObjectName(name, info.status()));
  return info;
}

absl::StatusOr<bool> HasObject(ObjectStore& store, const std::string& name) {
  bool exists = false;
  RETURN_IF_ERROR(store.List(name, [&](const ObjectInfo& object) {
    exists |= object.name == name;
    return absl::OkStatus();
  }));
  return exists;
}

absl::Status TransferEach(
    absl::Span<const Object> objects, absl::FunctionRef<Transferred(const Object&)> transfer,
    absl::FunctionRef<absl::Status(const Object&, const Transferred&)> consume) {
  while (!objects.empty()) {
    const size_t max_count = std::min(objects.size(), kMaxBatchObjects);
    size_t count = 0;
    for (int64_t bytes = 0; count < max_count && bytes < kMaxBatchBytes; ++count)
      bytes += objects[count].bytes;
    ASSIGN_OR_RETURN(const auto results, TransferBatch(objects.first(count), transfer));
    for (size_t i = 0; i < count; ++i) RETURN_IF_ERROR(consume(objects[i], results[i]));
    objects.remove_prefix(count);
  }
  return absl::OkStatus();
}

absl::Status DeleteObjects(ObjectStore& store, absl::Span<const Object> objects) {
  const auto remove = [&](const Object& object) -> Transferred {
    RETURN_IF_ERROR(store.Delete(object.Name()));
    return std::string();
  };
  using enum Object::Kind;
  for (const Object::Kind kind : {kHead, kManifest, kPart, kSegment}) {
    std::vector<Object> phase;
    std::ranges::copy_if(objects, std::back_inserter(phase),
                         [&](const Object& object) { return object.kind == kind; });
    RETURN_IF_ERROR(TransferEach(
        phase, remove, [](const Object&, const Transferred& result) { return result.status(); }));
  }
  return absl::OkStatus();
}

}  // namespace synod::archive
