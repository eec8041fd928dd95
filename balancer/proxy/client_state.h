// What the balancer knows about one client connection, and the request metadata that it adds on
// behalf of that client (see common/etcd/metadata.h).
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_CLIENT_STATE_H_
#define SYNOD_BALANCER_PROXY_CLIENT_STATE_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "balancer/proxy/options.h"
#include "common/http/header_list.h"
#include "common/http/server/server_connection.h"
#include "common/limits/client_id.h"

namespace synod::balancer {

// Returns true for the headers that servers conventionally trust a proxy to set.
bool DescribesCaller(absl::string_view name);

// Removes the metadata that only a balancer may set.
void RemoveReservedMetadata(HeaderList& headers);

// The client whose share a call uses.
struct Caller {
  // The principal is `forwarded_address`, or else the name in the client's certificate, or else the
  // address of its connection.
  ClientId id;
  std::optional<std::string> forwarded_address = {};  // As reported by trusted proxies.
};

class ClientState : public std::enable_shared_from_this<ClientState> {
 public:
  // Every client of a worker holds a reference to `counter`, whose use count therefore follows the
  // number of connections.
  ClientState(ServerConnection* connection, const ProxyOptions& options,
              std::shared_ptr<const void> counter);

  // Must precede the methods that change `headers`.
  Caller IdentifyClient(const HeaderList& headers);
  // The result points into `caller`, which is from IdentifyClient(), and into this object.
  CallerNames Describe(const Caller& caller);

  // Adds the conventional headers of a proxy, such as x-forwarded-for.
  void SetForwardedHeaders(HeaderList& headers);
  // Tells a backend that understands Synod's metadata that the call is not the balancer's own.
  // `tls` is that of the connections to the backend.
  void MarkAsForwarded(const BackendTls& tls, HeaderList& headers) const;

  // After a large response, the next calls of its method start with a window of that size, which
  // saves them a round trip. PredictResponseBytes() returns 0 for other calls.
  void RecordLargeResponse(MethodId method, size_t bytes);
  size_t PredictResponseBytes(MethodId method);

  const ClientId& id() const { return id_; }
  ServerConnection& connection() const { return connection_; }
  // Returns true if the client has connected to ProxyOptions::service_listen.
  bool uses_service_port() const { return connection_.listener_index > 0; }
  const ProxyOptions& options() const { return options_; }
  const std::string& certificate_identity();  // See HttpSession::PeerIdentity().
  // Returns the common name, the URIs and the DNS names of the verified certificate.
  const std::vector<std::string>& certificate_names();
  // Returns false if the values that identify clients would crowd out HPACK's table.
  bool may_index_identity() const;

  size_t queued_request_bytes = 0;  // Total that occupies the windows of the client's streams.
  bool has_wide_window = false;     // See WindowBudget::Widen().

 private:
  const std::string& certificate_name();

  ServerConnection& connection_;
  const ProxyOptions& options_;
  const bool is_trusted_proxy_;
  std::shared_ptr<const void> counter_;
  ClientId id_;
  std::string id_header_;                            // The value of kClientKey.
  std::optional<std::string> certificate_identity_;  // Caches HttpSession::PeerIdentity().
  std::optional<std::vector<std::string>> certificate_names_;
  MethodId large_response_method_ = MethodId::kOther;
  size_t large_response_bytes_ = 0;
  int remaining_predictions_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CLIENT_STATE_H_
