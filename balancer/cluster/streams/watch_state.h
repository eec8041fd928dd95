// What the balancer records about a Watch stream, and the requests that restore it on another node.
// A forwarded stream (watch_resumer.cc) and a multiplexed stream (watch_multiplexer.h)
// keep the same records. They differ in whether the node or the balancer assigns the watch IDs.
//
// Thread safety: plain value types and stateless functions.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_STATE_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_STATE_H_

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/etcd/metadata.h"
#include "common/etcd/response_origin.h"
#include "common/etcd/watch_redirect.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/http/header_list.h"
#include "etcd/watch.pb.h"
#include "google/protobuf/io/coded_stream.h"
#include "google/protobuf/wire_format_lite.h"

namespace synod::balancer {

// The watch ID of a progress notification for the stream, and of a rejected creation.
inline constexpr int64_t kAllWatchers = -1;

// Parses the fields of a WatchResponse that precede its events. Sets `has_events` accordingly.
// Returns false if the message is malformed.
inline bool ParseEnvelope(absl::string_view message, etcdserverpb::WatchResponse& envelope,
                          bool& has_events) {
  using google::protobuf::internal::WireFormatLite;
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const uint8_t*>(message.data()),
                                               static_cast<int>(message.size()));
  while (true) {
    const int envelope_bytes = input.CurrentPosition();
    const uint32_t tag = input.ReadTag();
    has_events =
        WireFormatLite::GetTagFieldNumber(tag) == etcdserverpb::WatchResponse::kEventsFieldNumber;
    if (tag == 0 || has_events) return envelope.ParseFromArray(message.data(), envelope_bytes);
    if (!WireFormatLite::SkipField(&input, tag)) return false;
  }
}

// Returns the revision in the header, limited so that its successor is positive.
inline int64_t HeaderRevision(const etcdserverpb::WatchResponse& envelope) {
  return std::clamp<int64_t>(envelope.header().revision(), 0, INT64_MAX - 1);
}

// A watcher and its position in the history.
struct WatcherRecord {
  int64_t id() const { return request.watch_id(); }
  // The client has received all matching events below this revision. It is 0 for an unconfirmed
  // watcher that starts at the current revision.
  int64_t next_revision() const { return request.start_revision(); }
  // Never moves the watcher backward, because it may start in the future.
  void AdvanceTo(int64_t revision) {
    request.set_start_revision(std::max(next_revision(), revision));
  }

  etcdserverpb::WatchCreateRequest request;  // Recreates the watcher where it left off.
};

// Returns the approximate size in bytes of a recorded request or watcher without unknown fields.
inline size_t MemoryUsageOf(const etcdserverpb::WatchCreateRequest& request) {
  constexpr size_t kOverheadBytes = 384;
  return kOverheadBytes + request.key().size() + request.range_end().size() +
         sizeof(int) * static_cast<size_t>(request.filters_size());
}

// These functions return a request with gRPC framing. Only a multiplexed stream marks the watchers
// that it restores.
inline std::string CreateFrame(const etcdserverpb::WatchCreateRequest& create,
                               bool is_restored = false) {
  etcdserverpb::WatchRequest request;
  *request.mutable_create_request() = create;
  if (is_restored) etcd::MarkAsRestored(request);
  return GrpcFrame(request);
}
inline std::string ProgressFrame() {
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  return GrpcFrame(request);
}

// Prepares `headers` for a new backend stream. See etcd::kWatchRedirectsKey for `mode`, and
// etcd::kResumeWatchKey for `watcher_count` and `next_id`. The node first catches up to
// `min_revision`, so that the client does not see the revision go backward.
inline void SetResumeHeaders(absl::string_view mode, size_t watcher_count, int64_t next_id,
                             int64_t min_revision, HeaderList& headers) {
  headers.RemoveIf([](absl::string_view name) { return name == kOriginKey; });
  headers.SetOrAdd(etcd::kResumeWatchKey, absl::StrCat(watcher_count, "/", next_id));
  headers.SetOrAdd(etcd::kWatchRedirectsKey, mode);
  if (min_revision != 0)
    headers.SetOrAdd(etcd::kMinRevisionKey, absl::StrCat(min_revision), /*never_index=*/true);
}

// What another node needs in order to replay a response.
struct PartialWatchResponse {
  PartialWatchResponse(const etcdserverpb::WatchResponse& envelope, int64_t first_revision)
      : watch_id(envelope.watch_id()),
        start_revision(first_revision),
        origin{envelope.header().revision(), envelope.header().member_id(),
               envelope.header().raft_term()} {}

  // Adds the origin to `headers`, and returns the request that makes a node repeat the response to
  // `watcher`. Must follow SetResumeHeaders().
  etcdserverpb::WatchCreateRequest Replay(WatcherRecord watcher, HeaderList& headers) const {
    headers.Add(kOriginKey, etcd::FormatResponseOrigin(origin), /*never_index=*/true);
    watcher.request.set_start_revision(start_revision);
    return std::move(watcher.request);
  }

  int64_t watch_id;
  int64_t start_revision;
  etcd::ResponseOrigin origin;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_STATE_H_
