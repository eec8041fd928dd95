// Turns the times that a member has recorded for a call into spans: one for the call, one for each
// of its phases (phases.h), and for a write, one for the proposal and one for each vote.
//
// A write completes before its last votes arrive, so a background thread waits briefly for those.
// Only the leader knows the votes, and a follower therefore asks the leader (write_trace.h).
//
// Thread-safe.
#ifndef SYNOD_SERVICES_API_TELEMETRY_CALL_TRACER_H_
#define SYNOD_SERVICES_API_TELEMETRY_CALL_TRACER_H_

#include <atomic>
#include <memory>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/etcd/methods.h"
#include "common/thread/work_pool.h"
#include "common/tracing/tracer.h"
#include "services/api/telemetry/phases.h"
#include "services/api/telemetry/write_trace.h"
#include "services/replication/interface/backend.h"

namespace synod::api {

struct TracedCall {
  tracing::SpanContext span;
  etcd::Method method;
  absl::StatusCode code;
  absl::string_view client_address;
  RequestProgress progress;
  bool has_begun;  // False if the call was rejected before its handler ran.
};

class CallTracer {
 public:
  // The pointers must outlive this object.
  CallTracer(tracing::Exporter* exporter, const cluster::Backend* backend,
             SlotTimesFetcher fetch_slot_times);
  // Exports the votes that are known, and waits for no others.
  ~CallTracer() { is_stopping_ = true; }

  // Never blocks.
  void Record(const TracedCall& call);

 private:
  void ExportVotes(const tracing::SpanContext& parent, const RequestProgress& progress,
                   NodeId proposer);

  tracing::Exporter& exporter_;
  const cluster::Backend& backend_;
  const SlotTimesFetcher fetch_slot_times_;
  std::atomic<bool> is_stopping_ = false;
  WorkPool vote_collector_;  // Uses the fields above until it is destroyed.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_CALL_TRACER_H_
