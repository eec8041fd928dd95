#include "common/tracing/exporter.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/version.h"
#include "common/grpc/message_reader.h"
#include "common/thread/thread.h"
#include "synod/tracing/v1/otlp.pb.h"

namespace synod::tracing {
namespace {

constexpr absl::string_view kExportPath =
    "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
constexpr size_t kMaxExportResponseBytes = 64 << 10;
constexpr absl::Duration kMaxFlushTime = absl::Seconds(1);
// A collector that fails now and then is reported only once.
constexpr absl::Duration kMinTimeWithoutTrouble = absl::Minutes(1);

GrpcChannelOptions MakeCollectorChannelOptions(const ExportOptions& options, TlsContext* tls) {
  const HostPort& address = options.endpoint.address;
  return {.dialer = {.host_port = address.ToString(), .tls = tls, .tls_server_name = address.host},
          // Without probes, a connection to a machine that has lost power would stay in use.
          .connection = {.connect_timeout = options.timeout,
                         .ping_interval = options.timeout,
                         .ping_timeout = options.timeout,
                         .ping_with_settings = true},
          .max_response_bytes = kMaxExportResponseBytes};
}

void AppendIdBytes(uint64_t id, std::string& out) {
  for (int shift = 56; shift >= 0; shift -= 8) out.push_back(static_cast<char>(id >> shift));
}

void EncodeAttribute(absl::string_view key, const Span::Value& value, v1::Attribute& out) {
  out.set_key(key.data(), key.size());
  if (const auto* const text = std::get_if<std::string>(&value))
    return out.mutable_value()->set_string_value(*text);
  out.mutable_value()->set_int_value(std::get<int64_t>(value));
}

// `origin` is the wall-clock time at the origin of the monotonic clock.
void EncodeSpan(const Span& span, absl::Time origin, v1::Span& out) {
  AppendIdBytes(span.context.trace.high, *out.mutable_trace_id());
  AppendIdBytes(span.context.trace.low, *out.mutable_trace_id());
  AppendIdBytes(span.context.id.value(), *out.mutable_span_id());
  if (span.context.parent)
    AppendIdBytes(span.context.parent.value(), *out.mutable_parent_span_id());
  out.set_name(span.name);
  out.set_kind(span.kind == Span::Kind::kServer   ? v1::Span::SERVER
               : span.kind == Span::Kind::kClient ? v1::Span::CLIENT
                                                  : v1::Span::INTERNAL);
  out.set_start_time_unix_nano(absl::ToUnixNanos(origin + span.start.SinceOrigin()));
  out.set_end_time_unix_nano(absl::ToUnixNanos(origin + span.end.SinceOrigin()));
  for (const auto& [key, value] : span.attributes)
    EncodeAttribute(key, value, *out.add_attributes());
  if (span.has_failed) out.mutable_status()->set_code(v1::Span::Status::ERROR);
}

std::string EncodeBatch(const std::vector<Span>& spans, const Attributes& resource,
                        const Clock& clock) {
  v1::ExportRequest request;
  v1::ResourceSpans& process = *request.add_resource_spans();
  for (const auto& [key, value] : resource)
    EncodeAttribute(key, value, *process.mutable_resource()->add_attributes());
  v1::ScopeSpans& scope = *process.add_scope_spans();
  scope.mutable_scope()->set_name("synod");
  scope.mutable_scope()->set_version(BuildRelease());

  const absl::Time origin = clock.Wall() - clock.Monotonic().SinceOrigin();
  for (const Span& span : spans) EncodeSpan(span, origin, *scope.add_spans());
  return GrpcFrame(request);
}

}  // namespace

Exporter::Exporter(ExportOptions options, std::shared_ptr<TlsContext> tls, const Clock* clock,
                   Logger* log)
    : options_(std::move(options)),
      tls_(std::move(tls)),
      clock_(clock),
      log_(log),
      loop_(clock),
      channel_(&loop_, MakeCollectorChannelOptions(options_, tls_.get())) {
  loop_.Post([this] { OnInterval(); });
  thread_ = StartThread("span-exporter", [this] { loop_.Run(); });
}

Exporter::~Exporter() {
  loop_.Post([this] {
    is_stopping_ = true;
    loop_.AddTimer(kMaxFlushTime, [this] {
      ReportTrouble("the collector has not responded, and the program is stopping", 0);
      Stop();
    });
    Send(/*min_spans=*/1);
  });
  thread_.join();
}

void Exporter::Export(std::vector<Span> spans) {
  const absl::MutexLock lock(&mutex_);
  if (queue_.size() + spans.size() > options_.max_queued_spans) {
    overflowed_spans_ += spans.size();
    return;
  }
  const bool had_batch = queue_.size() >= options_.max_batch_spans;
  std::ranges::move(spans, std::back_inserter(queue_));
  if (!had_batch && queue_.size() >= options_.max_batch_spans)
    loop_.Post([this] { Send(options_.max_batch_spans); });
}

void Exporter::OnInterval() {
  loop_.AddTimer(options_.interval, [this] { OnInterval(); });
  absl::ReleasableMutexLock lock(&mutex_);
  const uint64_t overflowed_spans = std::exchange(overflowed_spans_, 0);
  lock.Release();

  if (overflowed_spans > 0)
    ReportTrouble("the queue is full; lower --trace-max-rate", overflowed_spans);
  Send(/*min_spans=*/1);
}

void Exporter::Send(size_t min_spans) {
  if (is_sending_ || loop_.stopping()) return;
  if (!batch_) batch_ = TakeBatch(min_spans);
  if (!batch_) return is_stopping_ ? Stop() : void();

  HeaderList metadata;
  for (const auto& [key, value] : options_.headers) metadata.Add(key, value, /*never_index=*/true);
  is_sending_ = true;
  channel_.Start({kExportPath, std::move(metadata), batch_->frame, loop_.now() + options_.timeout,
                  [this](absl::StatusOr<std::string> response) {
                    // This callback must not use the channel.
                    loop_.Post([this, response = std::move(response)] { OnResponse(response); });
                  }});
}

std::optional<Exporter::Batch> Exporter::TakeBatch(size_t min_spans) {
  absl::ReleasableMutexLock lock(&mutex_);
  if (queue_.size() < min_spans) return std::nullopt;
  const auto end =
      queue_.begin() + static_cast<ptrdiff_t>(std::min(queue_.size(), options_.max_batch_spans));
  const std::vector<Span> spans(std::move_iterator(queue_.begin()), std::move_iterator(end));
  queue_.erase(queue_.begin(), end);
  lock.Release();

  return Batch{EncodeBatch(spans, options_.resource, *clock_), spans.size()};
}

void Exporter::OnResponse(const absl::StatusOr<std::string>& response) {
  is_sending_ = false;
  if (!response.ok()) {
    // The next interval repeats a batch that has not reached the collector. After a timeout, the
    // collector may have the spans, and would show them twice.
    const bool repeats = absl::IsUnavailable(response.status());
    ReportTrouble(response.status().message(), repeats ? 0 : batch_->span_count);
    if (!repeats) batch_.reset();
    return is_stopping_ ? Stop() : void();
  }

  batch_.reset();
  v1::ExportResponse result;
  if (result.ParseFromString(*response) && result.partial_success().rejected_spans() > 0) {
    ReportTrouble(result.partial_success().error_message(),
                  static_cast<uint64_t>(result.partial_success().rejected_spans()));
  }
  if (trouble_time_ && loop_.now() - *trouble_time_ >= kMinTimeWithoutTrouble) {
    trouble_time_.reset();
    log_->Info("exporting all spans again").WithNumber("lost", std::exchange(lost_spans_, 0));
  }
  Send(is_stopping_ ? 1 : options_.max_batch_spans);
}

void Exporter::ReportTrouble(absl::string_view error, uint64_t lost_spans) {
  constexpr size_t kMaxErrorBytes = 256;
  lost_spans_ += lost_spans;
  if (std::exchange(trouble_time_, loop_.now())) return;
  log_->Warn("cannot export all spans")
      .AsTransition()
      .With("endpoint", options_.endpoint.ToString())
      .With("error", error.substr(0, kMaxErrorBytes));
}

void Exporter::Stop() {
  if (loop_.stopping()) return;
  loop_.Stop();
  channel_.Close("the program is stopping");
}

}  // namespace synod::tracing
