#include "services/api/telemetry/slow_request_log.h"

#include <algorithm>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"

namespace synod::api {
namespace {

// Adds a field whose length the client controls, unless the field is empty.
void AddTruncated(LogEntry& entry, absl::string_view name, absl::string_view value) {
  constexpr size_t kMaxBytes = 128;
  if (value.empty()) return;
  entry.With(name, absl::StrCat(value.substr(0, kMaxBytes), value.size() > kMaxBytes ? "..." : ""));
}

std::string FormatVotes(const group::SlotTimes& slot, const MemberNames& names) {
  return absl::StrJoin(slot.votes, ",", [&](std::string* out, const group::SlotTimes::Vote& vote) {
    absl::StrAppendFormat(out, "%s:%.3f", names.NameOf(vote.acceptor),
                          absl::ToDoubleMilliseconds(vote.time - slot.proposed));
  });
}

}  // namespace

bool SlowRequestLog::BlocksByDesign(etcd::Method method) {
  using etcd::Method;
  switch (method) {
    // Password hashing is deliberately slow.
    case Method::kAuthenticate:
    case Method::kUserAdd:
    case Method::kUserChangePassword:
    // A membership change waits for the previous change and for other members.
    case Method::kMemberAdd:
    case Method::kMemberRemove:
    case Method::kMemberUpdate:
    case Method::kMemberPromote:
      return true;
    default:
      const etcd::MethodKind kind = etcd::GetMethodInfo(method).kind;
      return kind == etcd::MethodKind::kStream || kind == etcd::MethodKind::kMemberLocal;
  }
}

void SlowRequestLog::Record(const SlowRequest& request) {
  if (logger_ == nullptr) return;
  const RequestProgress& progress = request.progress;
  const absl::string_view method = etcd::GetMethodInfo(request.method).path.substr(1);
  const std::string code = absl::StatusCodeToString(request.status.code());
  const auto suppressed_count =
      limiter_.Admit(request.trace && request.trace->sampled ? "traced" : "untraced",
                     progress.finished, absl::StrCat(method, code));
  if (!suppressed_count) return;

  const auto [phases, slot] = SplitIntoPhases(progress, timeline_);
  LogEntry entry = logger_->Warn("slow request");
  entry.AlreadyRateLimited(*suppressed_count)
      .With("method", method)
      .With("code", code)
      .WithMilliseconds("duration_ms", progress.finished - progress.received)
      .With("slowest", std::ranges::max(phases, {}, &Phase::duration).name);
  for (const Phase& phase : phases) {
    entry.WithMilliseconds(absl::StrCat(phase.name, "_ms"), phase.duration);
  }
  if (slot) {
    entry.With("slot", slot->slot).With("ballot", slot->ballot);
    if (!slot->votes.empty()) {
      entry.With("votes_ms", FormatVotes(*slot, logger_->member_names()));
    }
  }
  AddTruncated(entry, "key", request.key);
  AddTruncated(entry, "user", request.user);
  entry.WithNumber("request_bytes", request.request_bytes)
      .WithNumber("response_bytes", request.response_bytes);
  if (request.trace) {
    entry.With("trace_id", request.trace->trace_id).With("span_id", request.trace->span_id);
  }
  AddTruncated(entry, "error", request.status.message());
}

}  // namespace synod::api
