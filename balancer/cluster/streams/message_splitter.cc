#include "balancer/cluster/streams/message_splitter.h"

#include <utility>

#include "common/base/bytes.h"
#include "common/grpc/message_reader.h"

namespace synod::balancer {
namespace {

// Returns the size of the frame at the start of `bytes`. If the length prefix itself is incomplete,
// returns the size of the prefix.
size_t FrameSize(absl::string_view bytes) {
  if (bytes.size() < kGrpcPrefixBytes) return kGrpcPrefixBytes;
  return kGrpcPrefixBytes + ReadBigEndian<uint32_t>(bytes.substr(1));
}

absl::string_view TakePrefix(absl::string_view& bytes, size_t max_size) {
  const absl::string_view prefix = bytes.substr(0, max_size);
  bytes.remove_prefix(prefix.size());
  return prefix;
}

void MoveBytes(std::string& from, std::string& to) {
  if (!from.empty()) to += std::exchange(from, {});
}

}  // namespace

void MessageSplitter::Add(absl::string_view bytes, Visitor visit, std::string& output) {
  while (!bytes.empty()) {
    if (unheld_bytes_ > 0) {
      const absl::string_view chunk = TakePrefix(bytes, unheld_bytes_);
      unheld_bytes_ -= chunk.size();
      output.append(chunk.data(), chunk.size());
      TrackOutput(chunk);
    } else if (partial_frame_.empty() && FrameSize(bytes) <= bytes.size()) {
      HandleFrame(TakePrefix(bytes, FrameSize(bytes)), visit, output);
    } else {
      const absl::string_view chunk =
          TakePrefix(bytes, FrameSize(partial_frame_) - partial_frame_.size());
      partial_frame_.append(chunk.data(), chunk.size());
      if (partial_frame_.size() == FrameSize(partial_frame_))
        HandleFrame(std::exchange(partial_frame_, {}), visit, output);
    }
  }
}

void MessageSplitter::HandleFrame(absl::string_view frame, Visitor visit, std::string& output) {
  unheld_bytes_ = FrameSize(frame) - frame.size();
  const bool is_compressed = frame.front() != 0;
  const bool is_complete = unheld_bytes_ == 0 && !is_compressed;
  const MessageAction action =
      visit(is_compressed ? absl::string_view() : frame.substr(kGrpcPrefixBytes), is_complete);
  if (action == MessageAction::kDrop && is_complete) return;
  if (action == MessageAction::kHold && is_complete && !is_run_released_) {
    run_.append(frame.data(), frame.size());
    return;
  }
  is_run_released_ = action == MessageAction::kHold;
  TrackOutput(run_);
  TrackOutput(frame);
  MoveBytes(run_, output);
  output.append(frame.data(), frame.size());
}

void MessageSplitter::TrackOutput(absl::string_view bytes) {
  if (is_at_boundary()) return released_.reset();
  if (released_ == nullptr) released_ = std::make_unique<DeliveredPrefix>();
  if (!bytes.empty()) released_->Add(bytes);
}

void MessageSplitter::BeginReplay() {
  partial_frame_.clear();
  released_->BeginReplay();
}

void MessageSplitter::Release(Visitor visit, std::string& output) {
  is_run_released_ = is_run_released_ || !run_.empty();
  TrackOutput(run_);
  MoveBytes(run_, output);
  if (partial_frame_.size() >= kMinReleasedBytes)
    HandleFrame(std::exchange(partial_frame_, {}), visit, output);
}

void MessageSplitter::Finish(std::string& output) {
  MoveBytes(run_, output);
  MoveBytes(partial_frame_, output);
}

}  // namespace synod::balancer
