#include "services/cluster/snapshot/snapshot_fetcher.h"

#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::cluster {
namespace {

// Maximum number of attempts to download a snapshot from one member. After that, the fetch fails
// and the replica tries another member.
constexpr int kMaxDownloadAttempts = 5;

}  // namespace

SnapshotFetcher::SnapshotFetcher(const paxos::SnapshotFetch& fetch, Deps deps)
    : fetch_(fetch), deps_(std::move(deps)) {}

absl::Duration SnapshotFetcher::RunOnce() {
  if (stream_ == nullptr) {
    StartAttempt();
  } else if (const std::optional<SnapshotMessage> message = stream_->Poll(); !message) {
    const absl::Duration remaining = stall_deadline_ - deps_.clock->Monotonic();
    if (remaining > absl::ZeroDuration()) return remaining;
    EndAttempt(absl::DeadlineExceededError(
        absl::StrCat("no snapshot data received for ", absl::FormatDuration(kStallTimeout))));
  } else if (const auto* begin = std::get_if<SnapshotBegin>(&*message)) {
    if (auto status = OnBegin(*begin); !status.ok()) EndAttempt(status);
  } else if (const auto* chunk = std::get_if<SnapshotChunk>(&*message)) {
    auto status = download_->Write(snapshot_id_, {chunk->file, chunk->offset}, chunk->data);
    if (!status.ok()) EndAttempt(status);
  } else {
    EndAttempt(OnEnd(std::get<SnapshotEnd>(*message)));
  }
  // Restart the stall timeout after the message has been handled, so that a slow local disk is not
  // mistaken for a stalled sender.
  stall_deadline_ = deps_.clock->Monotonic() + kStallTimeout;
  return absl::ZeroDuration();
}

void SnapshotFetcher::StartAttempt() {
  ++attempts_;
  const std::optional<storage::IncomingSnapshot>& incoming = directories().incoming();
  // A snapshot left over from an earlier fetch may be too old by now.
  if (incoming && incoming->descriptor.slot < fetch_.min_slot) {
    if (auto status = directories().Discard(); !status.ok()) return EndAttempt(status);
  }
  SnapshotRequest request{fetch_.min_slot, {}};
  if (incoming) {
    if (incoming->complete) return EndAttempt(absl::OkStatus());
    const storage::SnapshotDescriptor descriptor = incoming->descriptor;
    if (auto status = StartDownload(descriptor); !status.ok()) return EndAttempt(status);
    const std::optional<storage::SnapshotPosition> next = download_->next();
    if (!next) return EndAttempt(download_->Finish());
    request.start_position = {descriptor.id(), static_cast<uint32_t>(next->file), next->offset};
  }
  snapshot_id_ = request.start_position.snapshot_id;
  stream_ = deps_.peers->OpenSnapshot(fetch_.from, request, deps_.on_ready);
}

void SnapshotFetcher::EndAttempt(const absl::Status& status) {
  stream_.reset();
  if (absl::IsNotFound(status)) {
    // The sender has deleted the snapshot, so the download must start over.
    download_.reset();
    if (auto discard_status = directories().Discard(); !discard_status.ok()) {
      result_ = discard_status;
      return;
    }
  }
  const bool is_retryable =
      absl::IsNotFound(status) || absl::IsUnavailable(status) || absl::IsDataLoss(status);
  if (!is_retryable || attempts_ == kMaxDownloadAttempts) result_ = status;
}

absl::Status SnapshotFetcher::StartDownload(const storage::SnapshotDescriptor& descriptor) {
  if (download_ != nullptr) return absl::OkStatus();
  ASSIGN_OR_RETURN(download_,
                   storage::SnapshotDownload::Start(deps_.state_storage.env, &directories(),
                                                    descriptor, deps_.is_cancelled));
  return absl::OkStatus();
}

absl::Status SnapshotFetcher::OnBegin(const SnapshotBegin& begin) {
  ASSIGN_OR_RETURN(const auto descriptor, storage::SnapshotDescriptor::Parse(begin.descriptor));
  if (descriptor.cluster != deps_.state_storage.cluster || descriptor.slot < fetch_.min_slot ||
      (snapshot_id_ != 0 && snapshot_id_ != descriptor.id())) {
    return absl::InvalidArgumentError("received snapshot does not match the request");
  }
  snapshot_id_ = descriptor.id();
  deps_.logger->Info("fetching a snapshot")
      .With("from", fetch_.from)
      .With("slot", descriptor.slot)
      .With("bytes", descriptor.TotalBytes());
  return StartDownload(descriptor);
}

absl::Status SnapshotFetcher::OnEnd(const SnapshotEnd& end) {
  if (!end.status.ok()) return end.status;
  if (download_ == nullptr || download_->next()) {
    return absl::UnavailableError("snapshot stream ended prematurely");
  }
  return download_->Finish();
}

}  // namespace synod::cluster
