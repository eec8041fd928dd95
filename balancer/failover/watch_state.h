// Reads a WatchResponse without parsing its events.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_BALANCER_FAILOVER_WATCH_STATE_H_
#define SYNOD_BALANCER_FAILOVER_WATCH_STATE_H_

#include <algorithm>
#include <cstdint>

#include "absl/strings/string_view.h"
#include "common/etcd/response_origin.h"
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

// What another node needs in order to replay a response.
struct PartialWatchResponse {
  PartialWatchResponse(const etcdserverpb::WatchResponse& envelope, int64_t first_revision)
      : watch_id(envelope.watch_id()),
        start_revision(first_revision),
        origin{envelope.header().revision(), envelope.header().member_id(),
               envelope.header().raft_term()} {}

  int64_t watch_id;
  int64_t start_revision;
  etcd::ResponseOrigin origin;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_WATCH_STATE_H_
