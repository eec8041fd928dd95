#include "services/api/telemetry/call_tracer.h"

#include <algorithm>
#include <cstddef>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"

namespace synod::api {
namespace {

using tracing::Span;

// Under load, the timeline keeps a slot for little longer than this.
constexpr absl::Duration kMaxLateVoteWait = absl::Seconds(1);
constexpr absl::Duration kLateVotePollInterval = absl::Milliseconds(10);
// Covers that wait at twice the default --trace-max-rate. Further writes get no spans of votes.
constexpr size_t kMaxWritesAwaitingVotes = 2048;

// A call that blocks, such as Lock, has several writes and waits between them.
bool HasPhases(etcd::Method method) {
  const etcd::MethodKind kind = etcd::GetMethodInfo(method).kind;
  return kind == etcd::MethodKind::kRead || kind == etcd::MethodKind::kWrite;
}

// The times in `write` count from `origin`. A step that has not happened lasts until `now`.
std::vector<Span> MakeVoteSpans(const cluster::v1::TraceWriteResponse& write,
                                const tracing::SpanContext& parent, MonotonicTime origin,
                                MonotonicTime now) {
  using Step = cluster::v1::TraceWriteResponse::Step;
  const auto proposed = std::ranges::find(write.steps(), "proposed", &Step::name);
  if (proposed == write.steps().end() || !proposed->has_time_us()) return {};
  const MonotonicTime start = origin + absl::Microseconds(proposed->time_us());
  const auto end_of = [&](const Step& step) {
    return std::max(start, step.has_time_us() ? origin + absl::Microseconds(step.time_us()) : now);
  };

  const auto chosen = std::ranges::find(write.steps(), "chosen", &Step::name);
  const bool is_chosen = chosen != write.steps().end();
  Span proposal{parent.NewChild(), start, end_of(is_chosen ? *chosen : Step()), "propose"};
  proposal.Add("synod.member", write.leader());
  proposal.Add("synod.slot", static_cast<int64_t>(write.slot()));
  if (!is_chosen) proposal.SetError("no_quorum");

  std::vector<Span> spans;
  for (const Step& step : write.steps()) {
    if (step.name() != "synced") continue;
    Span& vote = spans.emplace_back(proposal.context.NewChild(), start, end_of(step),
                                    absl::StrCat("vote ", step.member()));
    vote.Add("synod.member", step.member());
    if (!step.has_time_us()) vote.SetError("no_vote");
  }
  spans.push_back(std::move(proposal));
  return spans;
}

}  // namespace

CallTracer::CallTracer(tracing::Exporter* exporter, const cluster::Backend* backend,
                       SlotTimesFetcher fetch_slot_times)
    : exporter_(*exporter),
      backend_(*backend),
      fetch_slot_times_(std::move(fetch_slot_times)),
      vote_collector_("vote-spans", /*max_threads=*/1, kMaxWritesAwaitingVotes) {}

void CallTracer::Record(const TracedCall& call) {
  const RequestProgress& progress = call.progress;
  std::vector<Span> spans;
  Span& own = spans.emplace_back(call.span, progress.received, progress.finished);
  own.kind = Span::Kind::kServer;
  own.SetMethod(etcd::GetMethodInfo(call.method).path);
  own.SetStatus(call.code);
  own.Add("client.address", call.client_address);

  if (call.has_begun && HasPhases(call.method)) {
    const Breakdown breakdown = SplitIntoPhases(progress, backend_.timeline());
    MonotonicTime start = progress.received;
    for (const Phase& phase : breakdown.phases) {
      spans.push_back(
          {call.span.NewChild(), start, start + phase.duration, std::string(phase.name)});
      start += phase.duration;
    }
    if (breakdown.slot) {
      vote_collector_.Post(
          [this, parent = call.span, progress, proposer = breakdown.slot->ballot.node] {
            ExportVotes(parent, progress, proposer);
          });
    }
  }
  exporter_.Export(std::move(spans));
}

// The deadlines of consecutive writes overlap, so a missing member delays the queue only once.
void CallTracer::ExportVotes(const tracing::SpanContext& parent, const RequestProgress& progress,
                             NodeId proposer) {
  const MonotonicTime wait_end = progress.finished + kMaxLateVoteWait;
  const auto wait_for_votes = [&] {
    if (is_stopping_ || backend_.Now() >= wait_end) return false;
    absl::SleepFor(kLateVotePollInterval);
    return true;
  };
  // Asking every voter for the time of its sync would cost more than the write itself.
  const auto fetch = [&](NodeId member, Slot slot,
                         absl::Duration timeout) -> absl::StatusOr<group::SlotTimes> {
    if (member != proposer || is_stopping_) return absl::CancelledError();
    return fetch_slot_times_(member, slot, timeout);
  };

  const cluster::v1::TraceWriteResponse write =
      CollectWriteTrace(progress, {.status = backend_.Status(),
                                   .timeline = &backend_.timeline(),
                                   .fetch = fetch,
                                   .now = [this] { return backend_.Now(); },
                                   .wait_for_votes = wait_for_votes,
                                   .deadline = wait_end + kMaxLateVoteWait});
  exporter_.Export(MakeVoteSpans(write, parent, progress.received, backend_.Now()));
}

}  // namespace synod::api
