#include "common/diagnosis/shards.h"

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/diagnosis/findings.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Diagnosis;
using cluster::v1::Problem;

// A shard normally responds again within this time after its leader has failed.
constexpr absl::Duration kShardGracePeriod = absl::Seconds(5);

Diagnosis WithShardName(const std::string& name, Diagnosis diagnosis) {
  const std::string label = absl::StrCat("shard ", absl::CHexEscape(name), ": ");
  for (Problem& problem : *diagnosis.mutable_problems()) problem.mutable_title()->insert(0, label);
  std::string& summary = *diagnosis.mutable_summary();
  summary.insert(summary.find(' ') + 1, label);  // The first word is the verdict.
  return diagnosis;
}

void CheckShardLinks(const sharding::v1::Report& report, std::vector<Finding>& findings) {
  for (const sharding::v1::Report::ShardState& shard : report.shards()) {
    const absl::Duration duration = absl::Milliseconds(shard.unreachable_ms());
    // A stopped shard reports that itself.
    if (shard.error().empty() || shard.has_stop() || duration < kShardGracePeriod) continue;
    findings.push_back({Kind::kShardUnreachable, Severity::kCritical, "",
                        absl::StrCat("shard ", shard.name(), " unreachable from the root"),
                        duration, shard.error(), "calls that need all shards fail"});
  }
}

}  // namespace

Diagnosis DiagnoseShards(const Diagnosis& root,
                         const std::map<std::string, Diagnosis>& other_shards,
                         const sharding::v1::ShardMap& map, const sharding::v1::Report* report) {
  std::vector<Finding> findings;
  if (report != nullptr) CheckShardLinks(*report, findings);
  std::string healthy_summary =
      absl::StrCat("all members of ", other_shards.size() + 1, " shards are up and in sync");
  if (const sharding::v1::Move& move = map.move(); move.state() == sharding::v1::Move::RUNNING) {
    const std::string subject =
        absl::StrCat(absl::CHexEscape(move.prefix()), " to ", move.destination());
    absl::StrAppend(&healthy_summary, "; moving ", subject);
    if (move.failures() > 0) {
      findings.push_back({Kind::kMoveFailing, Severity::kWarning, "",
                          "retrying the move of " + subject, std::nullopt, move.error()});
    }
  }

  // The problems within a shard come first, because they explain the problems between shards.
  std::vector<Diagnosis> parts = {WithShardName("root", root)};
  for (const auto& [name, diagnosis] : other_shards)
    parts.push_back(WithShardName(name, diagnosis));
  parts.push_back(Summarize(std::move(findings), healthy_summary));
  std::vector<Problem> problems;
  for (const Diagnosis& part : parts) {
    problems.insert(problems.end(), part.problems().begin(), part.problems().end());
  }
  if (problems.empty()) return parts.back();

  std::ranges::stable_sort(problems, std::greater(), [](const Problem& problem) {
    return ParseSeverity(problem.severity());
  });
  Diagnosis result = std::ranges::max(
      parts, {}, [](const Diagnosis& part) { return ParseSeverity(part.verdict()); });
  result.mutable_problems()->Assign(problems.begin(), problems.end());
  return result;
}

void AddFinding(Finding finding, Diagnosis& diagnosis) {
  const Severity severity = finding.severity;
  const Diagnosis added = Summarize({std::move(finding)}, "");
  // A problem of the same severity comes first, because it may be the cause.
  auto& problems = *diagnosis.mutable_problems();
  const auto position = std::ranges::count_if(problems, [&](const Problem& problem) {
    return ParseSeverity(problem.severity()) >= severity;
  });
  *problems.Add() = added.problems(0);
  std::rotate(problems.begin() + position, problems.end() - 1, problems.end());
  if (position > 0) return;
  diagnosis.set_verdict(added.verdict());
  diagnosis.set_summary(added.summary());
}

void AddUnreadableShardMap(const std::string& balancer, Diagnosis& diagnosis) {
  AddFinding(
      {Kind::kDiscoveryFailing, Severity::kCritical, "", balancer + " cannot read the shard map",
       std::nullopt, "authentication is enabled, and the balancer has no valid credentials",
       "moved ranges may be unreachable",
       "Give every balancer a valid --backend-user or a client certificate."},
      diagnosis);
}

}  // namespace synod::diagnosis
