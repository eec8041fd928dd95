#include "services/tools/bench/compactor.h"

#include <utility>

#include "common/base/status_macros.h"
#include "etcd/kv.pb.h"

namespace synod::bench {

Compactor::Compactor(const BlockingClient* client, absl::Duration interval) : client_(*client) {
  worker_.Start([this, interval] {
    const absl::Status status = RunOnce();
    if (!status.ok()) ++result_.failures[std::string(status.message())];
    return interval;
  });
}

Compactor::Result Compactor::Stop() {
  worker_.Stop();
  return result_;
}

absl::Status Compactor::RunOnce() {
  etcdserverpb::RangeRequest get;
  get.set_key("compact_rev_key");  // Any key will do. Only the response header is used.
  etcdserverpb::RangeResponse current;
  RETURN_IF_ERROR(client_.Call("/etcdserverpb.KV/Range", get, &current));
  const int64_t revision = std::exchange(next_revision_, current.header().revision());
  if (revision <= compacted_revision_) return absl::OkStatus();

  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  etcdserverpb::CompactionResponse response;
  RETURN_IF_ERROR(client_.Call("/etcdserverpb.KV/Compact", request, &response));
  compacted_revision_ = revision;
  ++result_.compactions;
  return absl::OkStatus();
}

}  // namespace synod::bench
