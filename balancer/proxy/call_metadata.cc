#include "balancer/proxy/call_metadata.h"

#include <algorithm>
#include <any>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

// The IDs of about this many clients fit in the HPACK table of a backend connection. With more
// clients, indexing the IDs would keep evicting other entries.
constexpr int kMaxIndexedClients = 32;

bool IsReservedForBalancer(absl::string_view name) {
  absl::ConsumePrefix(&name, "grpc-metadata-");  // The JSON gateway removes this prefix.
  if (!absl::StartsWith(name, "synod-")) return false;
  return name == etcd::kSessionKey || name == etcd::kLockLeaseKey ||
         name == etcd::kForwardedNameKey || name == etcd::kClientUrlsKey ||
         name == etcd::kResumeWatchKey || name == etcd::kResumeRevisionKey ||
         name == etcd::kAlreadyQueuedKey;
}

// The certificate of a proxy does not identify the proxy's clients.
bool IsFromProxy(const HeaderList& headers) {
  return headers.Get(etcd::kForwardedKey).data() != nullptr ||
         headers.Get("grpcgateway-accept").data() != nullptr;
}

}  // namespace

void IdentifyCaller(const ServerConnection& connection, HeaderList& headers) {
  headers.RemoveIf([](absl::string_view name) {
    return name == kCallerAddressKey || name == kCallerCertificateKey;
  });
  headers.Add(kCallerAddressKey, PercentEncode(connection.host()));
  headers.Add(kCallerCertificateKey, PercentEncode(connection.session().PeerName()));
}

ClientState& ClientState::Of(ServerConnection& connection,
                             const std::shared_ptr<const void>& counter) {
  ClientState* const state = std::any_cast<ClientState>(&connection.service_state);
  return state != nullptr ? *state
                          : connection.service_state.emplace<ClientState>(connection, counter);
}

ClientState::ClientState(const ServerConnection& connection, std::shared_ptr<const void> counter)
    : counter_(std::move(counter)),
      id_{.principal = absl::HashOf(connection.host()), .connection = absl::HashOf(&connection)},
      id_header_(
          absl::StrCat(connection.host(), "/", absl::Hex(static_cast<uint32_t>(id_.connection)))),
      certificate_name_(PercentEncode(connection.session().PeerName())) {}

void ClientState::PrepareRequest(const ProxyOptions& options, const etcd::MethodInfo* method,
                                 bool is_grpc, HeaderList& headers) const {
  headers.RemoveIf(IsReservedForBalancer);
  if (options.has_backend_client_cert) {
    // As in etcd, certificates do not authenticate clients of the JSON gateway.
    if (options.forward_client_names && method != nullptr && is_grpc &&
        !certificate_name_.empty() && !IsFromProxy(headers)) {
      headers.Add(etcd::kForwardedNameKey, certificate_name_);
    }
    headers.Add(etcd::kForwardedKey, "1");
  }
  // A node needs the client's identity to divide its memory fairly, because the calls of many
  // clients arrive on one connection. The node also writes the address to its audit log.
  const absl::string_view path = headers.Get(":path");
  if (absl::StartsWith(path, "/etcdserverpb.") || absl::StartsWith(path, "/v3") ||
      absl::StartsWith(path, "/synod.cluster.")) {
    headers.SetOrAdd(kClientKey, id_header_,
                     /*never_index=*/counter_.use_count() > kMaxIndexedClients);
  }
  if (!options.advertised_urls.empty() && method != nullptr &&
      absl::StartsWith(method->path, "/etcdserverpb.Cluster/")) {
    headers.Add(etcd::kClientUrlsKey, options.advertised_urls);
  }
}

void ClientState::RecordRevision(const std::string& cluster_uuid, const HeaderList& trailers) {
  int64_t revision = 0;
  if (!absl::SimpleAtoi(trailers.Get(etcd::kRevisionKey), &revision)) return;
  if (cluster_uuid != cluster_uuid_) {
    cluster_uuid_ = cluster_uuid;
    revision_ = 0;
  }
  revision_ = std::max(revision_, revision);
}

void ClientState::RequireRevision(const std::string& cluster_uuid, HeaderList& headers) const {
  if (revision_ == 0 || cluster_uuid != cluster_uuid_) return;
  // If the client's own minimum is higher or malformed, leave it for the node to handle.
  const absl::string_view text = headers.Get(etcd::kMinRevisionKey);
  int64_t requested = 0;
  if (!text.empty() && (!absl::SimpleAtoi(text, &requested) || requested >= revision_)) return;
  headers.SetOrAdd(etcd::kMinRevisionKey, absl::AlphaNum(revision_).Piece(), /*never_index=*/true);
}

}  // namespace synod::balancer
