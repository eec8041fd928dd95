#include "balancer/proxy/client_state.h"

#include <algorithm>
#include <any>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/policies/authority.h"
#include "balancer/cluster/client_urls.h"
#include "balancer/proxy/worker.h"
#include "common/base/escaping.h"
#include "common/etcd/continuation.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/grpc_headers.h"
#include "common/http/server/server_options.h"
#include "common/tls/peer_rules.h"
#include "common/tls/revocation_list.h"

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
         name == etcd::kBalancerUrlKey || name == kOriginKey || name == etcd::kResumeWatchKey ||
         name == etcd::kResumeRevisionKey || name == etcd::kAlreadyQueuedKey ||
         name == etcd::kContinuationKey || name == etcd::kWatchRedirectsKey ||
         name == etcd::kVoucherKey || name == etcd::kMapVersionKey || name == etcd::kClockKey;
}

// The certificate of a proxy does not identify the proxy's clients.
bool IsFromProxy(const HeaderList& headers) {
  return headers.Has(etcd::kForwardedKey) || headers.Has(kGatewayHeader);
}

// Leaves room for shards that have been removed while a client stayed connected.
constexpr size_t kMaxRecordedClusters = 4 * etcd::kMaxShards;

constexpr int kPredictionsPerLargeResponse = 32;

constexpr absl::string_view kForwardedForKey = "x-forwarded-for";
constexpr absl::string_view kForwardedCertificateKey = "x-forwarded-client-cert";

// Merges the fields named `name` into one, and appends `element` to it.
void AppendElement(absl::string_view name, absl::string_view element, HeaderList& headers) {
  if (!headers.Has(name)) return headers.Add(name, element);
  std::string list;
  for (size_t i = 0; i < headers.size(); ++i) {
    if (headers.name(i) == name) absl::StrAppend(&list, headers.value(i), ",");
  }
  headers.RemoveIf([name](absl::string_view other) { return other == name; });
  headers.Add(name, absl::StrCat(list, element));
}

// Each proxy appends the address of its own client to x-forwarded-for. An element is therefore
// reliable only if all later ones are trusted proxies, and the client may have made up the rest.
// Returns the last reliable address, or nullopt if there is none.
std::optional<std::string> FindForwardedClient(const HeaderList& headers,
                                               const AddressRanges& trusted_proxies) {
  std::optional<std::string> client;
  for (size_t i = headers.size(); i-- > 0;) {
    if (headers.name(i) != kForwardedForKey) continue;
    for (absl::string_view list = headers.value(i); !list.empty();) {
      const size_t start = list.rfind(',') + 1;
      const absl::string_view element = absl::StripAsciiWhitespace(list.substr(start));
      list = list.substr(0, start == 0 ? 0 : start - 1);
      if (element.empty()) continue;

      std::optional<Authority> hop = ParseAuthority(element);
      if (!hop || !hop->is_ip_address) return client;  // Such as "unknown".
      client = std::move(hop->host);
      if (!trusted_proxies.Contains(*client)) return client;
    }
  }
  return client;
}

// Returns the first URI of a certificate, such as its SPIFFE ID, or else its first DNS name.
absl::string_view FindAlternativeName(absl::string_view identity) {
  // The subject may contain any delimiter, and ends at the last quotation mark.
  identity.remove_prefix(identity.rfind('"') + 1);
  for (const absl::string_view label : {";URI=", ";DNS="}) {
    const size_t position = identity.find(label);
    if (position == identity.npos) continue;
    identity.remove_prefix(position + label.size());
    return identity.substr(0, identity.find(';'));
  }
  return "";
}

// Implements ProxyOptions::identify_callers.
void IdentifyCaller(const ServerConnection& connection, HeaderList& headers) {
  headers.RemoveIf([](absl::string_view name) {
    return name == kCallerAddressKey || name == kCallerCertificateKey;
  });
  headers.Add(kCallerAddressKey, PercentEncode(connection.host()));
  headers.Add(kCallerCertificateKey, PercentEncode(connection.peer_name()));
}

}  // namespace

bool DescribesCaller(absl::string_view name) {
  absl::ConsumePrefix(&name, "grpc-metadata-");
  return name == kForwardedForKey || name == kForwardedCertificateKey || name == "x-real-ip" ||
         name == "forwarded";
}

ClientState& ClientState::Of(ServerConnection& connection) {
  return **std::any_cast<std::shared_ptr<ClientState>>(&connection.service_state);
}

ClientState::ClientState(ServerConnection* connection, const ProxyOptions& options,
                         std::shared_ptr<const void> counter)
    : connection_(*connection),
      options_(options),
      is_trusted_proxy_(options.trusted_proxies.Contains(connection->host())),
      counter_(std::move(counter)),
      id_{.principal = absl::HashOf(connection->host()), .connection = absl::HashOf(connection)},
      id_header_(absl::StrCat(connection->host(), "/",
                              absl::Hex(static_cast<uint32_t>(id_.connection)))) {}

const std::string& ClientState::certificate_identity() {
  if (!certificate_identity_) certificate_identity_ = connection_.session().PeerIdentity();
  return *certificate_identity_;
}

const std::string& ClientState::certificate_name() {
  if (!connection_.peer_name().empty()) return connection_.peer_name();
  if (!certificate_name_) certificate_name_.emplace(FindAlternativeName(certificate_identity()));
  return *certificate_name_;
}

Caller ClientState::IdentifyClient(const HeaderList& headers) {
  Caller caller{id_};
  if (is_trusted_proxy_)
    caller.forwarded_address = FindForwardedClient(headers, options_.trusted_proxies);
  if (caller.forwarded_address) {
    caller.id.principal = absl::HashOf(*caller.forwarded_address);
  } else if (const std::string& name = certificate_name(); !name.empty()) {
    caller.id.principal = absl::HashOf(name, /*is_name=*/true);
  }
  return caller;
}

CallerNames ClientState::Describe(const Caller& caller) {
  // The certificate of a proxy does not identify the proxy's clients.
  if (caller.forwarded_address)
    return {.address = *caller.forwarded_address, .proxy = connection_.host()};
  return {.address = connection_.host(), .certificate = certificate_name()};
}

void ClientState::SetForwardedHeaders(HeaderList& headers) {
  if (!is_trusted_proxy_)
    headers.RemoveIf([](absl::string_view name) { return DescribesCaller(name); });
  AppendElement(kForwardedForKey,
                absl::StripSuffix(absl::StripPrefix(connection_.host(), "["), "]"), headers);
  AppendElement("via", kViaBalancer, headers);
  const absl::string_view identity = SplitDescription(certificate_identity()).identity;
  if (!identity.empty()) AppendElement(kForwardedCertificateKey, identity, headers);
}

void ClientState::PrepareRequest(const PoolContext& pool, const etcd::MethodInfo* method,
                                 bool is_grpc, HeaderList& headers) {
  headers.RemoveIf(IsReservedForBalancer);
  if (pool.view->generic) {
    SetForwardedHeaders(headers);
  } else if (!certificate_identity().empty()) {
    // A value that is already present is kept, because it may come from another balancer.
    headers.Add(kForwardedSerialsKey, SplitDescription(certificate_identity()).serials,
                /*never_index=*/counter_.use_count() > kMaxIndexedClients);
  }
  if (options_.identify_callers) IdentifyCaller(connection_, headers);
  if (pool.connections.tls().has_client_certificate) {
    // As in etcd, certificates do not authenticate clients of the JSON gateway.
    if (options_.forward_client_names && method != nullptr && is_grpc &&
        !connection_.peer_name().empty() && !IsFromProxy(headers)) {
      headers.Add(etcd::kForwardedNameKey, PercentEncode(connection_.peer_name()));
    }
    headers.Add(etcd::kForwardedKey, "1");
  }
  // A node needs the client's identity to divide its memory fairly, because the calls of many
  // clients arrive on one connection. The node also writes the address to its audit log.
  const absl::string_view path = headers.Get(":path");
  if (absl::StartsWith(path, "/etcdserverpb.") || absl::StartsWith(path, "/v3") ||
      absl::StartsWith(path, "/synod.cluster.") || absl::StartsWith(path, "/synod.sharding.") ||
      absl::StartsWith(path, "/synod.store.")) {
    headers.SetOrAdd(kClientKey, id_header_,
                     /*never_index=*/counter_.use_count() > kMaxIndexedClients);
  }
  // A client that names a shard, as synodctl does, wants to reach that shard's nodes.
  if (method != nullptr && absl::StartsWith(method->path, "/etcdserverpb.Cluster/") &&
      FindClientMetadata(headers, etcd::kShardKey).empty())
    SetClientUrls(headers);
  // The balancer has checked the host name. The node would check it against its own list.
  if (!is_grpc && !pool.view->generic && HasSameOrigin(headers))
    headers.RemoveIf([](absl::string_view name) { return name == "origin"; });
}

void ClientState::SetClientUrls(HeaderList& headers) const {
  if (!options_.advertised_urls.empty())
    return headers.Add(etcd::kClientUrlsKey, options_.advertised_urls);
  headers.Add(etcd::kClientUrlsKey,
              UrlsUsedByClient(headers, connection_.local_address(), connection_.uses_tls()));
  if (!options_.announced_url.empty()) headers.Add(etcd::kBalancerUrlKey, options_.announced_url);
}

void ClientState::RecordRevision(const PoolContext& root, const std::string& cluster_uuid,
                                 int64_t revision) {
  for (ClusterRevision& entry : revisions_) {
    if (entry.cluster_uuid != cluster_uuid ||
        (cluster_uuid.empty() && entry.root_uuid != root.view->cluster_uuid))
      continue;
    entry.revision = std::max(entry.revision, revision);
    return;
  }
  if (revisions_.size() == kMaxRecordedClusters) revisions_.erase(revisions_.begin());
  revisions_.push_back({root.view->cluster_uuid, cluster_uuid, revision});
}

void ClientState::RecordRevision(const PoolContext& root, const std::string& cluster_uuid,
                                 const HeaderList& trailers) {
  etcd::SignedRevision received;
  if (!absl::SimpleAtoi(trailers.Get(etcd::kRevisionKey), &received.revision)) return;
  RecordRevision(root, cluster_uuid, received.revision);
  if (root.shard_map() != nullptr &&
      absl::SimpleAtoi(trailers.Get(etcd::kRevisionTagKey), &received.tag))
    root.stats->newest_revision.Record(root.view->cluster_uuid, received);
}

etcd::CallerClock ClientState::ClockFor(const PoolContext& root) const {
  const std::string& root_uuid = root.view->cluster_uuid;
  etcd::CallerClock clock{.newest = root.stats->newest_revision.Get(root_uuid)};
  for (const ClusterRevision& entry : revisions_) {
    if (entry.root_uuid == root_uuid)
      clock.seen_revision = std::max(clock.seen_revision, entry.revision);
  }
  return clock;
}

void ClientState::RequireRevision(const std::string& cluster_uuid, HeaderList& headers) const {
  const auto found = std::ranges::find(revisions_, cluster_uuid, &ClusterRevision::cluster_uuid);
  if (cluster_uuid.empty() || found == revisions_.end() || found->revision <= 0) return;
  const int64_t revision = found->revision;
  // If the client's own minimum is higher or malformed, leave it for the node to handle.
  const absl::string_view text = headers.Get(etcd::kMinRevisionKey);
  int64_t requested = 0;
  if (!text.empty() && (!absl::SimpleAtoi(text, &requested) || requested >= revision)) return;
  headers.SetOrAdd(etcd::kMinRevisionKey, absl::AlphaNum(revision).Piece(), /*never_index=*/true);
}

void ClientState::RecordLargeResponse(MethodId method, size_t bytes) {
  large_response_method_ = method;
  large_response_bytes_ = bytes;
  remaining_predictions_ = kPredictionsPerLargeResponse;
}

size_t ClientState::PredictResponseBytes(MethodId method) {
  if (remaining_predictions_ == 0 || method != large_response_method_) return 0;
  --remaining_predictions_;
  return large_response_bytes_ + large_response_bytes_ / 4;
}

}  // namespace synod::balancer
