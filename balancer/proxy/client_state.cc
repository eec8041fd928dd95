#include "balancer/proxy/client_state.h"

#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "balancer/policies/authority.h"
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
         name == etcd::kVoucherKey || name == etcd::kMapVersionKey || name == etcd::kClockKey ||
         name == etcd::kBalancerNameKey || name == etcd::kElectionKeyKey ||
         name == etcd::kElectionRevisionKey;
}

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

// A CA that checks the URIs in a request may accept any text as another kind of name.
bool LooksLikeUri(absl::string_view name) {
  return absl::StrContains(name, "://");
}

// Returns the URIs of a certificate, such as its SPIFFE ID, and then its DNS names.
std::vector<std::string> ListAlternativeNames(absl::string_view identity) {
  // The subject may contain any delimiter, and ends at the last quotation mark.
  identity.remove_prefix(identity.rfind('"') + 1);
  std::vector<std::string> names;
  for (const absl::string_view label : {"URI=", "DNS="}) {
    for (absl::string_view field : absl::StrSplit(identity, ';')) {
      if (absl::ConsumePrefix(&field, label) && (label == "URI=" || !LooksLikeUri(field)))
        names.emplace_back(field);
    }
  }
  return names;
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

void RemoveReservedMetadata(HeaderList& headers) {
  headers.RemoveIf([](absl::string_view name) { return IsReservedForBalancer(name); });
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

const std::vector<std::string>& ClientState::certificate_names() {
  if (certificate_names_) return *certificate_names_;
  std::vector<std::string>& names =
      certificate_names_.emplace(ListAlternativeNames(certificate_identity()));
  const std::string& common_name = connection_.peer_name();
  if (!common_name.empty() && !LooksLikeUri(common_name)) names.insert(names.begin(), common_name);
  return names;
}

const std::string& ClientState::certificate_name() {
  const std::string& common_name = connection_.peer_name();
  return common_name.empty() && !certificate_names().empty() ? certificate_names_->front()
                                                             : common_name;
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

bool ClientState::may_index_identity() const {
  return counter_.use_count() <= kMaxIndexedClients;
}

void ClientState::MarkAsForwarded(const BackendTls& tls, HeaderList& headers) const {
  if (options_.identify_callers) IdentifyCaller(connection_, headers);
  if (tls.has_client_certificate) headers.Add(etcd::kForwardedKey, "1");

  // A node needs the client's identity to divide its memory fairly, because the calls of many
  // clients arrive on one connection. The node also writes the address to its audit log.
  const absl::string_view path = headers.Get(":path");
  if (absl::StartsWith(path, "/etcdserverpb.") || absl::StartsWith(path, "/v3") ||
      absl::StartsWith(path, "/synod.cluster.") || absl::StartsWith(path, "/synod.sharding.") ||
      absl::StartsWith(path, "/synod.store.")) {
    headers.SetOrAdd(kClientKey, id_header_,
                     /*never_index=*/!may_index_identity());
  }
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
