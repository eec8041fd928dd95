#include "balancer/proxy/call_record.h"

#include <algorithm>
#include <utility>

#include "common/http/trace_context.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

using tracing::Span;

Span MakeAttemptSpan(const AttemptRecord& attempt, const tracing::SpanContext& parent,
                     absl::string_view method_path, MonotonicTime call_start_time) {
  const MonotonicTime start = call_start_time + attempt.start;
  Span span{.context = attempt.span ? *attempt.span : parent.NewChild(),
            .start = start,
            .end = start + attempt.duration,
            .kind = Span::Kind::kClient};
  span.SetMethod(method_path);
  span.Add("synod.backend", attempt.backend);
  if (const absl::StatusOr<HostPort> address = ParseHostPort(attempt.address); address.ok()) {
    span.Add("server.address", address->host);
    span.Add("server.port", address->port);
  }
  attempt.code ? span.SetStatus(*attempt.code) : span.SetError(attempt.result);
  return span;
}

}  // namespace

void CallRecord::NameAsParent(HeaderList& headers) const {
  // A new trace must not inherit the state of a malformed one (W3C Trace Context, section 3.3).
  headers.RemoveIf([is_root = !span->parent](absl::string_view name) {
    return IsTraceparent(name) || (is_root && name == "tracestate");
  });
  headers.AddStatic(kTraceparentKey, span->ToTraceparent(), /*never_index=*/true);
}

std::vector<Span> CallRecord::MakeSpans(const AccessRecord& call, absl::string_view method_path,
                                        MonotonicTime start_time) const {
  Span own{.context = *span, .start = start_time, .end = end_time, .kind = Span::Kind::kServer};
  own.SetMethod(method_path);
  own.SetStatus(code);
  own.Add("client.address", call.caller.address);
  own.Add("synod.route", call.route);
  own.Add("synod.pool", call.pool);
  own.Add("synod.attempts", static_cast<int64_t>(attempt_count));
  std::vector<Span> spans;
  spans.push_back(std::move(own));

  MonotonicTime idle_since = start_time;
  const auto add_wait = [&](MonotonicTime end) {
    if (end > idle_since) spans.push_back({span->NewChild(), idle_since, end, "wait"});
  };
  for (const AttemptRecord& attempt : attempts) {
    add_wait(start_time + attempt.start);
    spans.push_back(MakeAttemptSpan(attempt, *span, method_path, start_time));
    idle_since = std::max(idle_since, spans.back().end);  // Hedged attempts overlap.
  }
  if (attempt_count == attempts.size()) add_wait(end_time);
  return spans;
}

void RecordStage::OnSend(CallStateMachine& call) {
  if (!record_.span) return;
  // The backend's spans must have a parent even if the attempt is not recorded.
  if (record_.attempts.size() < kMaxLoggedAttempts) attempt_span_ = record_.span->NewChild();
  call.request_headers().SetOrAdd(
      kTraceparentKey, attempt_span_.value_or(*record_.span).ToTraceparent(), /*never_index=*/true);
}

CallResult RecordStage::OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) {
  if (++record_.attempt_count > kMaxLoggedAttempts && !attempt_span_) return result;
  const Backend& backend = *call_.route().backend;
  const MonotonicTime start = call_.attempt_start_time();
  record_.attempts.push_back({.backend = backend.name,
                              .result = DescribeAttemptResult(result, code),
                              .start = start - call_.start_time(),
                              .duration = call_.Now() - start,
                              .address = record_.span ? backend.address : "",
                              .code = code,
                              .span = std::exchange(attempt_span_, std::nullopt)});
  return result;
}

}  // namespace synod::balancer
