#include "tracing.h"

#include <grpcpp/generic/generic_stub.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <random>
#include <regex>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"

namespace shop {
namespace {

namespace otlp = synod::tracing::v1;
using CollectorStub = grpc::TemplatedGenericStub<otlp::ExportRequest, otlp::ExportResponse>;

constexpr char kExportMethod[] = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
constexpr std::chrono::seconds kExportTimeout(2);

struct Collector {
  CollectorStub stub;
  std::string service_name;
};
Collector* collector = nullptr;  // Never deleted, because exports may be running at the exit.
thread_local const ServerSpan* current_span = nullptr;

std::string FindMetadata(const grpc::ServerContext& call, const char* key) {
  const auto found = call.client_metadata().find(key);
  if (found == call.client_metadata().end()) return "";
  return {found->second.data(), found->second.size()};
}

uint64_t UnixNanoseconds() {
  return std::chrono::nanoseconds(std::chrono::system_clock::now().time_since_epoch()).count();
}

// Does not wait for the collector. An SDK would also send the spans in batches.
void Export(otlp::Span span) {
  struct Call {
    grpc::ClientContext context;
    otlp::ExportRequest request;
    otlp::ExportResponse response;
  };
  const auto call = std::make_shared<Call>();
  otlp::ResourceSpans& process = *call->request.add_resource_spans();
  otlp::Attribute& name = *process.mutable_resource()->add_attributes();
  name.set_key("service.name");
  name.mutable_value()->set_string_value(collector->service_name);
  *process.add_scope_spans()->add_spans() = std::move(span);

  call->context.set_deadline(std::chrono::system_clock::now() + kExportTimeout);
  collector->stub.UnaryCall(&call->context, kExportMethod, {}, &call->request, &call->response,
                            [call](const grpc::Status&) {});
}

}  // namespace

void ExportSpans(const std::string& service_name, const std::string& address) {
  collector =
      new Collector{CollectorStub(grpc::CreateChannel(address, grpc::InsecureChannelCredentials())),
                    service_name};
}

ServerSpan::ServerSpan(const grpc::ServerContext& call, const std::string& method)
    : traceparent_(FindMetadata(call, "traceparent")),
      tracestate_(FindMetadata(call, "tracestate")) {
  current_span = this;
  // The version, the trace, the caller's span, and flags that say whether the trace is recorded.
  static const std::regex kRecordedTrace("00-([0-9a-f]{32})-([0-9a-f]{16})-(0[13])");
  std::smatch parts;
  if (collector == nullptr || !std::regex_match(traceparent_, parts, kRecordedTrace)) return;

  thread_local std::mt19937_64 random(std::random_device{}());
  const std::string id = absl::StrCat(absl::Hex(std::max<uint64_t>(random(), 1), absl::kZeroPad16));
  span_.set_trace_id(absl::HexStringToBytes(parts.str(1)));
  span_.set_parent_span_id(absl::HexStringToBytes(parts.str(2)));
  span_.set_span_id(absl::HexStringToBytes(id));
  span_.set_name(method);
  span_.set_kind(otlp::Span::SERVER);
  span_.set_start_time_unix_nano(UnixNanoseconds());
  traceparent_ = absl::StrCat("00-", parts.str(1), "-", id, "-", parts.str(3));
}

ServerSpan::~ServerSpan() {
  current_span = nullptr;
  if (span_.span_id().empty()) return;
  span_.set_end_time_unix_nano(UnixNanoseconds());
  Export(std::move(span_));
}

void ServerSpan::Propagate(grpc::ClientContext* context) {
  if (current_span == nullptr) return;
  for (const auto& [key, value] : {std::pair("traceparent", current_span->traceparent_),
                                   std::pair("tracestate", current_span->tracestate_)}) {
    // gRPC ends the process if it is given other characters.
    if (!value.empty() && std::ranges::all_of(value, absl::ascii_isprint))
      context->AddMetadata(key, value);
  }
}

}  // namespace shop
