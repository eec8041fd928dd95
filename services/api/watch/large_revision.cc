#include "services/api/watch/large_revision.h"

#include <algorithm>
#include <utility>

#include "common/grpc/message_reader.h"
#include "services/api/call/piecewise_response.h"
#include "services/api/wire/etcd_codec.h"

namespace synod::api {
namespace {

constexpr int kMaxChangesPerPiece = 8 << 10;

}  // namespace

LargeRevision::LargeRevision(const watch::Watcher& watcher, kv::Revision first_revision,
                             etcdserverpb::WatchResponse envelope, size_t max_fragment_bytes)
    : request_(watcher.request),
      keys_{watcher.lower(), watcher.upper()},
      first_revision_(first_revision),
      max_fragment_bytes_(max_fragment_bytes),
      envelope_(std::move(envelope)),
      cursor_{{first_revision, 0}, {}} {}

kv::ReadResult<std::string> LargeRevision::NextPiece(const kv::ReadView& view) {
  if (!max_compact_revision_)
    max_compact_revision_ = std::max(view.compact_revision(), first_revision_ - 1);
  if (view.compact_revision() > *max_compact_revision_)
    return std::unexpected(kv::Error::kCompacted);
  change_count_ = 0;
  if (cursor_.position.revision <= revision()) {
    auto end = view.Changes(cursor_, *this);
    if (!end) return std::unexpected(end.error());
    cursor_ = *std::move(end);
  }
  const bool is_at_end = cursor_.position.revision > revision() && next_event_.empty();
  if (is_filling_fragment() && !is_at_end && !IsPieceFull()) return {};
  std::string events = std::move(events_);
  events_ = std::exchange(next_event_, {});
  if (is_sized_) {
    const size_t bytes = sent_bytes_ + events.size();
    if (bytes > event_bytes_ || (is_at_end && bytes < event_bytes_))
      return std::unexpected(kv::Error::kUnreadable);
    return Frame(std::move(events));
  }
  event_bytes_ += events.size();
  if (!request_.fragment && event_bytes_ + envelope_.ByteSizeLong() > kMaxGrpcMessageBytes)
    return std::unexpected(kv::Error::kResponseTooLarge);
  if (is_at_end) cursor_ = {{first_revision_, 0}, {}};
  is_sized_ = is_at_end;
  return {};
}

bool LargeRevision::IsPieceFull() const {
  return is_filling_fragment() ? !next_event_.empty() : events_.size() >= kResponsePieceBytes;
}

std::string LargeRevision::Frame(std::string events) {
  const bool starts_message = !events.empty() && !is_mid_message();
  sent_bytes_ += events.size();
  if (!starts_message) return events;
  envelope_.set_fragment(request_.fragment && !is_done());
  std::string frame;
  AddGrpcPrefix(envelope_.ByteSizeLong() + (request_.fragment ? events.size() : event_bytes_),
                frame);
  return frame + envelope_.SerializeAsString() + events;
}

LargeRevision::Interest LargeRevision::InterestIn(kv::Revision change_revision,
                                                  absl::string_view key, bool is_delete) {
  if (change_revision > revision() || IsPieceFull()) return Interest::kStop;
  ++change_count_;
  if (change_count_ > kMaxChangesPerPiece) return Interest::kStop;
  const bool is_watched = key >= keys_.lower && (keys_.upper.empty() || key < keys_.upper);
  if (!is_watched || !request_.Includes(is_delete)) return Interest::kNone;
  return request_.prev_kv ? Interest::kChangeWithPrevKv : Interest::kChange;
}

bool LargeRevision::WantsBulkDelete(kv::Revision change_revision, absl::string_view lower,
                                    absl::string_view upper) {
  return change_revision <= revision() && request_.include_deletes &&
         !kv::Intersect(keys_, {std::string(lower), std::string(upper)}).empty();
}

void LargeRevision::OnChange(const kv::Change& change) {
  std::string event = EncodeEvent(change, request_.prev_kv);
  if (is_filling_fragment() && !events_.empty() &&
      events_.size() + event.size() >= max_fragment_bytes_) {
    next_event_ = std::move(event);
  } else {
    events_ += event;
  }
}

bool LargeRevision::OnLostValue(absl::string_view key) {
  lost_key_ = std::string(key);
  return false;
}

}  // namespace synod::api
