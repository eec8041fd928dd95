// A blocking gRPC client for the occasional calls that prepare or accompany a measurement. Each
// call uses a new connection.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_BENCH_BLOCKING_CLIENT_H_
#define SYNOD_SERVICES_BENCH_BLOCKING_CLIENT_H_

#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/tls/tls_context.h"
#include "services/bench/client.h"

namespace google::protobuf {
class MessageLite;
}

namespace synod::bench {

class BlockingClient {
 public:
  // Uses TLS if `tls` is not null. `tls` must outlive the client. `timeout` applies to each call.
  BlockingClient(Endpoint endpoint, TlsContext* tls, absl::Duration timeout)
      : endpoint_(std::move(endpoint)), tls_(tls), timeout_(timeout) {}

  // Calls the unary method at `path`. Returns Unavailable, with the reason, if the call fails.
  absl::Status Call(absl::string_view path, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response) const;

 private:
  const Endpoint endpoint_;
  TlsContext* const tls_;
  const absl::Duration timeout_;
};

// Parses the body of a unary response, which starts with the gRPC length prefix. Returns false if
// the body is malformed.
bool ParseResponse(absl::string_view body, google::protobuf::MessageLite* response);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_BENCH_BLOCKING_CLIENT_H_
