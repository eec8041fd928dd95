// Makes the services a part of their callers' traces. A real service would use OpenTelemetry's SDK
// for this, which Debian 12 does not have. Either way, a service has two jobs: it records a span
// for each call that it serves, and it names that span in the calls that it makes.
#ifndef SYNOD_EXAMPLES_SHOP_TRACING_H_
#define SYNOD_EXAMPLES_SHOP_TRACING_H_

#include <grpcpp/grpcpp.h>

#include <string>

#include "synod/tracing/v1/otlp.pb.h"

namespace shop {

// Sends the spans to the collector at `address`. Must precede the first call. Without it, the
// services still pass their callers' traces on.
void ExportSpans(const std::string& service_name, const std::string& address);

// The span of the call that the current thread serves. It ends with the object.
class ServerSpan {
 public:
  ServerSpan(const grpc::ServerContext& call, const std::string& method);
  ServerSpan(const ServerSpan&) = delete;
  ServerSpan& operator=(const ServerSpan&) = delete;
  ~ServerSpan();

  // Makes a call a child of the current thread's span, if there is one.
  static void Propagate(grpc::ClientContext* context);

 private:
  std::string traceparent_;
  std::string tracestate_;
  synod::tracing::v1::Span span_;  // Has no ID unless it is exported.
};

}  // namespace shop

#endif  // SYNOD_EXAMPLES_SHOP_TRACING_H_
