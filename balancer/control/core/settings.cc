#include "balancer/control/core/settings.h"

#include <algorithm>
#include <iterator>
#include <set>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "balancer/policies/policy.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"

namespace synod::balancer {
namespace {

constexpr absl::string_view kDnsScheme = "dns:///";
constexpr absl::string_view kRegistryScheme = "etcd://";
constexpr absl::string_view kElectionScheme = "etcd-election://";

absl::StatusOr<HostPort> ParseBackendAddress(absl::string_view text) {
  auto address = ParseHostPort(text);
  if (address.ok() && address->port == 0) {
    return absl::InvalidArgumentError(absl::StrCat("\"", text, "\" must have a nonzero port"));
  }
  return address;
}

}  // namespace

std::string Seeds::Source() const {
  if (registry)
    return absl::StrCat(registry->is_election ? kElectionScheme : kRegistryScheme, registry->pool,
                        "/", registry->prefix);
  return dns_target ? absl::StrCat(kDnsScheme, dns_target->ToString()) : "";
}

absl::StatusOr<Seeds> ParseSeeds(absl::string_view text) {
  text = absl::StripAsciiWhitespace(text);
  Seeds seeds;  // The backends from which the balancer discovers the cluster.
  if (absl::StartsWith(text, kDnsScheme)) {
    ASSIGN_OR_RETURN(seeds.dns_target, ParseBackendAddress(absl::StripPrefix(text, kDnsScheme)));
    return seeds;
  }
  const bool is_election = absl::ConsumePrefix(&text, kElectionScheme);
  if (is_election || absl::ConsumePrefix(&text, kRegistryScheme)) {
    const std::pair<std::string, std::string> parts = absl::StrSplit(text, absl::MaxSplits('/', 1));
    if (parts.second.empty())
      return absl::InvalidArgumentError(
          is_election ? "the election's name is missing; expected etcd-election://[POOL]/NAME"
                      : "the key prefix is missing; expected etcd://[POOL]/PREFIX");
    seeds.registry = {parts.first, absl::StrCat(absl::StripSuffix(parts.second, "/"), "/"),
                      is_election};
    return seeds;
  }
  std::vector<std::string> items = SplitList(text);
  if (items.empty()) items.emplace_back(text);  // Causes the error below.
  for (const std::string& item : items) {
    auto address = ParseBackendAddress(item);
    if (!address.ok()) {
      return absl::InvalidArgumentError(
          absl::StrCat(address.status().message(),
                       "; expected host:port,host:port or dns:///name:port or etcd:///prefix"));
    }
    seeds.addresses.push_back(address->ToString());
  }
  std::sort(seeds.addresses.begin(), seeds.addresses.end());
  const auto duplicate = std::adjacent_find(seeds.addresses.begin(), seeds.addresses.end());
  if (duplicate != seeds.addresses.end()) {
    return absl::InvalidArgumentError(absl::StrCat("\"", *duplicate, "\" is listed twice"));
  }
  return seeds;
}

std::string FormatWeights(const WeightMap& weights) {
  return absl::StrJoin(weights, ",", absl::PairFormatter("="));
}

absl::StatusOr<ZoneMap> ParseZones(absl::string_view text) {
  ZoneMap zones;
  for (const std::string& item : SplitList(text)) {
    const auto [name, zone] = SplitAssignment(item);
    if (name.empty() || zone.empty() || !IsUtf8(zone)) {
      return absl::InvalidArgumentError(
          absl::StrCat(QuoteValue(item), " is not a valid zone; expected name=ZONE,name=ZONE"));
    }
    if (!zones.emplace(name, zone).second) {
      return absl::InvalidArgumentError("duplicate zone for " + QuoteValue(name));
    }
  }
  return zones;
}

absl::StatusOr<WriteRouting> ParseWriteRouting(absl::string_view text) {
  if (text == "leader") return WriteRouting::kLeader;
  if (text == "policy") return WriteRouting::kPolicy;
  return absl::InvalidArgumentError(
      absl::StrCat("unknown write routing \"", text, "\"; valid values: leader, policy"));
}

absl::string_view WriteRoutingName(WriteRouting routing) {
  return routing == WriteRouting::kLeader ? "leader" : "policy";
}

std::string ListNames(const std::vector<std::string>& names) {
  constexpr size_t kMaxListedNames = 20;
  if (names.size() <= kMaxListedNames) return absl::StrJoin(names, ", ");
  return absl::StrCat(absl::StrJoin(names.begin(), names.begin() + kMaxListedNames, ", "), " and ",
                      names.size() - kMaxListedNames, " more");
}

absl::Status CheckWeightNames(const WeightMap& weights,
                              const std::vector<std::string>& valid_names) {
  const std::set<absl::string_view> names(valid_names.begin(), valid_names.end());
  for (const auto& [name, weight] : weights) {
    if (names.contains(name)) continue;
    return absl::InvalidArgumentError(absl::StrCat("cannot set a weight for unknown backend ",
                                                   QuoteValue(name),
                                                   "; valid backends: ", ListNames(valid_names)));
  }
  return absl::OkStatus();
}

absl::Status CheckSettings(const Settings& settings) {
  for (const auto& [name, weight] : settings.weights) {
    if (weight > kMaxWeight) {
      return absl::InvalidArgumentError(absl::StrCat("weight ", weight, " of \"", name,
                                                     "\" exceeds the maximum of ", kMaxWeight));
    }
  }
  return MakePolicy(settings.policy).status();
}

}  // namespace synod::balancer
