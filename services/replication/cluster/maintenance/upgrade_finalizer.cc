#include "services/replication/cluster/maintenance/upgrade_finalizer.h"

#include "services/replication/cluster/maintenance/automatic_changes.h"
#include "services/store/kv/command/command.h"

namespace synod::cluster {
namespace {

constexpr absl::Duration kRaiseTimeout = absl::Seconds(10);
// A failure can persist, for example during a CORRUPT alarm, so retry less often than polling.
constexpr int kPollsPerRaiseRetry = 20;

}  // namespace

bool FinalizationTimer::Update(const UpgradeReadiness& readiness, bool is_new_cluster,
                               MonotonicTime now) {
  if (readiness.outdated != nullptr) {
    has_seen_outdated_member_ = true;
    ready_since_.reset();
  }
  if (!readiness.is_ready()) return false;
  if (!ready_since_) ready_since_ = now;
  return (is_new_cluster && !has_seen_outdated_member_) || now - *ready_since_ >= delay_;
}

UpgradeFinalizer::UpgradeFinalizer(const Options& options, const Deps& deps)
    : options_(options), deps_(deps), group_deps_(deps.group->deps()), timer_(options.delay) {
  if (group_deps_.state->View()->cluster_version() < kv::kNewestClusterVersion) {
    SchedulePoll(options_.poll_interval);
  }
}

void UpgradeFinalizer::SchedulePoll(absl::Duration delay) {
  deps_.group->leader_tasks().RunAfter(delay, [this] { Poll(); });
}

void UpgradeFinalizer::Poll() {
  if (group_deps_.state->View()->cluster_version() == kv::kNewestClusterVersion) {
    group_deps_.logger->Info("cluster version raised")
        .With("cluster_version", kv::kNewestClusterVersion);
    return;
  }
  const MonotonicTime now = group_deps_.clock->Monotonic();
  const NodeStatus status = deps_.status_cache->Read(now);
  const bool is_due =
      !status.members.empty() &&
      timer_.Update(CheckUpgradeReadiness(status.members), deps_.identity->IsNewCluster(), now);
  if (is_due && status.is_leader) return Propose(status);
  SchedulePoll(options_.poll_interval);
}

void UpgradeFinalizer::Propose(const NodeStatus& status) {
  deps_.group->Propose(
      paxos::CommandKind::kRequest,
      kv::EncodeCommand(kv::RaiseClusterVersionRequest{kv::kNewestClusterVersion},
                        {.member = status.self}),
      group_deps_.clock->Monotonic() + kRaiseTimeout, [this](const group::ProposeOutcome& outcome) {
        if (outcome.failure == group::Failure::kStopped) return;
        group_deps_.logger->Audit(
            {.action = "FinalizeUpgrade", .outcome = ProposalAuditOutcome(outcome)});
        if (outcome.failure == group::Failure::kNone && outcome.result.error == kv::Error::kNone) {
          return SchedulePoll(absl::ZeroDuration());
        }
        group_deps_.logger->Warn("failed to raise the cluster version; will retry");
        SchedulePoll(kPollsPerRaiseRetry * options_.poll_interval);
      });
}

}  // namespace synod::cluster
