#include "services/tools/ctl/client/shard_lookup.h"

#include <algorithm>
#include <future>
#include <tuple>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/shards.h"
#include "common/etcd/shard_map.h"
#include "services/tools/ctl/client/survey.h"

namespace synod::ctl {
namespace {

// Fetches the views of all endpoints concurrently, and returns the endpoints whose result matches.
template <class Predicate>
std::vector<std::string> FilterEndpointsByView(const Session& session, Predicate matches) {
  std::vector<std::future<bool>> results;
  for (const std::string& endpoint : session.endpoints()) {
    results.push_back(std::async(std::launch::async, [&, endpoint] {
      return matches(FetchView(session, session.Dial(endpoint)));
    }));
  }
  std::vector<std::string> endpoints;
  for (size_t i = 0; i < results.size(); ++i) {
    if (results[i].get()) endpoints.push_back(session.endpoints()[i]);
  }
  return endpoints;
}

// Every endpoint is checked, so that a command can never reach a member of another shard.
std::vector<std::string> EndpointsServingShard(const Session& session, const std::string& name) {
  if (!std::ranges::all_of(name, absl::ascii_isgraph)) return {};  // Not valid in metadata.
  return FilterEndpointsByView(session.ForShard(name, session.endpoints()), [&](const auto& view) {
    return view.ok() && ShardOf(*view) == name;
  });
}

}  // namespace

std::string ShardOf(const cluster::v1::View& view) {
  return view.shard_name().empty() ? etcd::kRootShard : view.shard_name();
}

std::vector<std::string> OtherShards(const cluster::v1::View& view) {
  if (ShardOf(view) != etcd::kRootShard) return {};
  std::vector<std::string> names;
  for (const shardpb::Shard& shard : view.shard_map().shards()) {
    if (shard.name() != etcd::kRootShard) names.push_back(shard.name());
  }
  return names;
}

absl::Status AboutShard(const std::string& name, const absl::Status& status) {
  return {status.code(), absl::StrCat("shard ", name, ": ", status.message())};
}

absl::Status CheckListsAllShards(const cluster::v1::View& view) {
  if (ShardOf(view) != etcd::kRootShard) {
    const std::string name = EscapeForDisplay(view.shard_name());
    return absl::FailedPreconditionError(
        absl::StrCat("only shard ", name, " was checked; add --shard=", name,
                     ", or set --endpoints to a balancer or the root"));
  }
  if (view.shard_name().empty() || !view.has_restriction()) return absl::OkStatus();
  const absl::Status cause = CheckUnrestricted(view);
  return {cause.code(), absl::StrCat("only the root shard was checked: ", cause.message())};
}

// No shard has the name "?", so a balancer responds by itself, even if its map is outdated or a
// shard is down. With credentials, it returns NotFound. A node ignores the name.
std::vector<std::string> BalancersWithoutCredentials(const Session& session,
                                                     std::vector<std::string> endpoints) {
  return FilterEndpointsByView(session.ForShard("?", std::move(endpoints)), [](const auto& view) {
    return absl::IsFailedPrecondition(view.status());
  });
}

absl::StatusOr<Session> SelectShard(const Session& session, const std::string& name) {
  std::vector<std::string> endpoints = EndpointsServingShard(session, name);
  if (!endpoints.empty()) return session.ForShard(name, std::move(endpoints));

  ASSIGN_OR_RETURN(const auto view, FetchFullestView(session, session.Connect()));
  RETURN_IF_ERROR(CheckUnrestricted(view));
  const shardpb::Shard* const shard = etcd::FindShard(view.shard_map(), name);
  if (shard == nullptr) {
    return absl::NotFoundError(
        absl::StrCat("unknown shard \"", name, "\"; see 'synodctl shard list'"));
  }
  for (const std::string& url :
       shard->client_urls().empty() ? shard->endpoints() : shard->client_urls()) {
    endpoints.emplace_back(absl::StripPrefix(url, "http://"));
  }
  return session.ForShard(name, std::move(endpoints));
}

cluster::v1::Diagnosis ShardSurvey::Diagnose(const diagnosis::Evidence& root) const {
  if (others.empty()) {
    cluster::v1::Diagnosis result = diagnosis::Diagnose(root);
    if (const absl::Status status = CheckListsAllShards(root_view); !status.ok()) {
      diagnosis::AddFinding(
          {.kind = diagnosis::Kind::kMembersUnchecked,
           .severity = diagnosis::Severity::kDegraded,
           .member = "",
           .title = "other shards not checked",
           .detail = std::string(status.message()),
           .remedy = "Set --endpoints to a balancer or the root, and log in with --user."},
          result);
    }
    return result;
  }
  std::map<std::string, cluster::v1::Diagnosis> results;
  for (const auto& [name, evidence] : others) {
    const std::string error(evidence.status().message());
    const diagnosis::Finding unchecked = {diagnosis::Kind::kMembersUnchecked,
                                          diagnosis::Severity::kDegraded,
                                          "",
                                          "members not checked",
                                          std::nullopt,
                                          error};
    results[name] =
        evidence.ok() ? diagnosis::Diagnose(*evidence) : diagnosis::Summarize({unchecked}, "");
  }
  return diagnosis::DiagnoseShards(diagnosis::Diagnose(root), results, root_view.shard_map(),
                                   &root_view.shard_report());
}

absl::Status ShardSurvey::CheckComplete(const diagnosis::Evidence& root) const {
  RETURN_IF_ERROR(CheckReachedAll(root));
  for (const auto& [name, evidence] : others)
    RETURN_IF_ERROR(
        AboutShard(name, evidence.ok() ? CheckReachedAll(*evidence) : evidence.status()));
  return CheckListsAllShards(root_view);
}

ShardSurvey SurveyShards(const Session& session, diagnosis::Evidence& root) {
  const auto rank = [](const cluster::v1::View* view) {
    return std::tuple(view->shard_name() == etcd::kRootShard, view->has_shard_report(),
                      view->shard_map().version(), !view->shard_name().empty());
  };
  ShardSurvey survey;
  for (const diagnosis::Observation& observation : root.observations) {
    const cluster::v1::View* const view = observation.current_view();
    if (view != nullptr && rank(view) > rank(&survey.root_view)) survey.root_view = *view;
  }
  std::map<std::string, std::future<absl::StatusOr<diagnosis::Evidence>>> pending;
  for (const std::string& name : OtherShards(survey.root_view)) {
    pending[name] = std::async(std::launch::async, [&session, name] {
      const absl::StatusOr<Session> shard = SelectShard(session, name);
      return shard.ok() ? Survey(&*shard).Run() : shard.status();
    });
  }
  for (auto& [name, result] : pending) survey.others[name] = result.get();
  std::erase_if(root.observations, [&](const diagnosis::Observation& observation) {
    return observation.view != nullptr && pending.contains(observation.view->shard_name());
  });
  return survey;
}

}  // namespace synod::ctl
