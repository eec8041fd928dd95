// Encodes one watcher's events of a revision that is too large to buffer. The revision is read
// twice in short steps, first to determine the length of the message and then to send it.
//
// The class also replays a response that another node has begun, which may span several revisions.
// Its output therefore depends only on the events and equals that of WatchStream::Deliver().
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_WATCH_LARGE_REVISION_H_
#define SYNOD_SERVICES_API_WATCH_LARGE_REVISION_H_

#include <cstddef>
#include <optional>
#include <string>

#include "etcd/watch.pb.h"
#include "services/store/kv/read_view.h"
#include "services/store/watch/watcher.h"

namespace synod::api {

class LargeRevision final : private kv::ChangeReader {
 public:
  // `envelope` is the response without its events. Its header holds the last revision. A fragment
  // has either one event or less than `max_fragment_bytes` of events.
  LargeRevision(const watch::Watcher& watcher, kv::Revision first_revision,
                etcdserverpb::WatchResponse envelope, size_t max_fragment_bytes);

  // Returns the next bytes of the stream, which may be none in any step. Returns kCompacted if the
  // events are no longer available, and kResponseTooLarge if they exceed the limit of a gRPC
  // message and the watcher does not accept fragments. Precondition: !is_done().
  kv::ReadResult<std::string> NextPiece(const kv::ReadView& view);

  bool has_sent() const { return sent_bytes_ > 0; }
  bool is_done() const { return is_sized_ && sent_bytes_ == event_bytes_; }
  bool is_mid_message() const { return has_sent() && !is_done() && !request_.fragment; }
  int64_t watch_id() const { return request_.id; }
  kv::KeyRange watched_keys() const { return {request_.key, request_.range_end}; }
  kv::Revision first_revision() const { return first_revision_; }
  kv::Revision revision() const { return envelope_.header().revision(); }
  // The key whose lost value made NextPiece() fail, if any.
  const std::string& lost_key() const { return lost_key_; }

 private:
  Interest InterestIn(kv::Revision change_revision, absl::string_view key, bool is_delete) override;
  kv::Span KeysOfInterest() const override { return keys_; }
  bool WantsBulkDelete(kv::Revision change_revision, absl::string_view lower,
                       absl::string_view upper) override;
  void OnChange(const kv::Change& change) override;
  bool OnLostValue(absl::string_view key) override;

  bool is_filling_fragment() const { return is_sized_ && request_.fragment; }
  bool IsPieceFull() const;
  // Adds the gRPC prefix and the envelope to `events` if they start a message.
  std::string Frame(std::string events);

  const watch::WatchRequest request_;
  const kv::Span keys_;
  const kv::Revision first_revision_;
  const size_t max_fragment_bytes_;
  etcdserverpb::WatchResponse envelope_;
  kv::ChangeCursor cursor_;
  // The highest compaction revision at which the events are the same as in the first view.
  std::optional<kv::Revision> max_compact_revision_;
  bool is_sized_ = false;
  size_t event_bytes_ = 0;
  size_t sent_bytes_ = 0;  // The part of `event_bytes_` that NextPiece() has returned.

  std::string events_;      // The current piece. A fragment may take several steps to fill.
  std::string next_event_;  // The event that did not fit in the current fragment, if any.

  // The state of the current step.
  int change_count_ = 0;
  std::string lost_key_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_LARGE_REVISION_H_
