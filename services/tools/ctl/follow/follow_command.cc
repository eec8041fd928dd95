#include "services/tools/ctl/follow/follow_command.h"

#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <iterator>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/io_error.h"
#include "common/etcd/switching.h"
#include "common/process/stop_signals.h"
#include "services/tools/ctl/follow/comparison.h"
#include "services/tools/ctl/follow/etcd_releases.h"
#include "services/tools/ctl/follow/follower.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

using cluster::v1::StandbyStatus;
using cluster::v1::SwitchRequest;

constexpr absl::Duration kFollowPollInterval = absl::Seconds(1);
// The check of the users is as rare as the reports, because it takes a round of etcd's log.
constexpr absl::Duration kFollowReportInterval = absl::Seconds(10);
// The commands that end by themselves outlast an election or a restart of either cluster.
constexpr absl::Duration kMaxOutageDuringSwitch = absl::Seconds(30);
// In this time before the fence, the balancers learn that they must hold the writes that it
// rejects.
constexpr absl::Duration kSwitchNoticeTime = absl::Seconds(1);
// The standby rejects a commit until the balancers' reports from before the fence have expired.
constexpr absl::Duration kMaxCommitDelay = absl::Seconds(2);
constexpr absl::Duration kCommitRetryInterval = absl::Milliseconds(100);
// Each TTL takes a request. This many fit into etcd::kMinFenceTime, for which writes pause anyway.
constexpr size_t kMaxLeasesToReadUnderFence = 1000;

constexpr char kSwitchedText[] =
    "Switched: Synod accepts writes, and etcd rejects them. Stop etcd now, because it still\n"
    "serves reads and renews leases for clients that bypass the balancers.\n";
constexpr char kSwitchedEarlierText[] =
    "Switched earlier: Synod accepts writes. Make sure that etcd is stopped.\n";

class FollowCommand {
 public:
  FollowCommand(const Session& synod, const Session& etcd, absl::Duration retry_timeout)
      : json_(synod.json()),
        synod_(synod, {"the standby", retry_timeout, [this](const auto& text) { Note(text); }}),
        etcd_(etcd, {"etcd", retry_timeout, [this](const auto& text) { Note(text); }}) {}

  absl::Status FollowUntilSwitched() {
    for (;;) {
      RETURN_IF_ERROR(follower_.Attach());
      if (has_switched()) return PrintSwitched(kSwitchedEarlierText);
      if (follower_.status().phase() == StandbyStatus::SWITCHING) {
        Note("Waiting for a switch; if its command has ended, repeat it, or run it with --abort");
        absl::SleepFor(kFollowPollInterval);
      } else if (const absl::Status status = FollowBriefly(); !absl::IsAborted(status)) {
        RETURN_IF_ERROR(status);
      }
    }
  }

  absl::Status Verify() {
    RETURN_IF_ERROR(follower_.Attach());
    if (follower_.status().phase() == StandbyStatus::FOLLOWING) return CatchUpAndCompare();
    return absl::FailedPreconditionError(has_switched() ? "the cluster no longer follows etcd"
                                                        : "a switch is in progress");
  }

  absl::Status Switch() {
    RETURN_IF_ERROR(follower_.Attach());
    if (has_switched()) return PrintSwitched(kSwitchedEarlierText);
    RETURN_IF_ERROR(follower_.ReadEtcdRevision().status());
    RETURN_IF_ERROR(follower_.etcd().CheckForOtherAlarms(follower_.status()));
    RETURN_IF_ERROR(follower_.etcd().CheckNotFull(follower_.status()));
    RETURN_IF_ERROR(CheckEtcdReleases(
        etcd_, {.is_for_switch = true, .has_authentication = follower_.status().auth_enabled()}));
    // An interrupted switch has compared the keys, and may have left etcd fenced.
    if (follower_.status().phase() == StandbyStatus::FOLLOWING) {
      RETURN_IF_ERROR(CatchUpAndCompare());
      RETURN_IF_ERROR(follower_.CatchUp());
    }

    Note("Switching; if this command is interrupted, repeat it, or run it with --abort");
    const absl::Status status = FenceAndCommit();
    if (status.ok()) return ConfirmSwitch();
    // If another command has taken over, only this one's own fence must go.
    const bool is_superseded = absl::IsAborted(status);
    const absl::Status abort_status = AbortUnlessSwitched(/*ends_epoch=*/!is_superseded);
    if (has_switched()) return ConfirmSwitch();
    if (is_superseded && abort_status.ok()) return status;
    return WithMessage(
        status, absl::StrCat(status.message(),
                             abort_status.ok() ? "; the switch was aborted"
                                               : "; etcd may reject writes until you repeat the "
                                                 "command, or run it with --abort"));
  }

  absl::Status Abort() {
    RETURN_IF_ERROR(AbortUnlessSwitched(/*ends_epoch=*/true));
    if (has_switched()) {
      return absl::FailedPreconditionError(
          "the switch is committed; to return to etcd, restore it from 'synodctl snapshot save'");
    }
    RETURN_IF_ERROR(follower_.etcd().CheckForOtherAlarms(follower_.status()));
    ResultPrinter(json_).Add({{"switched", false}},
                             "Any unfinished switch is aborted, and etcd is not fenced\n");
    return absl::OkStatus();
  }

 private:
  bool has_switched() const { return follower_.status().phase() == StandbyStatus::SWITCHED; }

  absl::Status FollowBriefly() {
    const MonotonicTime start = SystemClock().Monotonic();
    const bool must_report = start - report_time_ >= kFollowReportInterval;
    ASSIGN_OR_RETURN(const int64_t etcd_revision, follower_.ReadEtcdRevision());
    const int64_t lag = etcd_revision - follower_.revision();
    if (!std::exchange(has_checked_releases_, true)) RETURN_IF_ERROR(CheckEtcdReleases(etcd_, {}));
    if (must_report) RETURN_IF_ERROR(follower_.etcd().CheckUsers(follower_.status()));
    ASSIGN_OR_RETURN(leases_, follower_.CopyLeases(leases_));
    RETURN_IF_ERROR(follower_.CopyCompaction());

    if (must_report || (lag == 0 && !has_caught_up_)) {
      report_time_ = start;
      has_caught_up_ |= lag == 0;
      ResultPrinter(json_).Add(
          {{"revision", etcd_revision - lag}, {"lag", lag}, {"leases", leases_.size()}},
          absl::StrCat("Revision ", etcd_revision - lag, ", ", lag, " behind etcd, ",
                       leases_.size(), " leases\n"));
      Note("");  // The next failure is news again.
    }
    // Many leases must not take the time of the changes.
    const absl::Duration poll_time = std::min(SystemClock().Monotonic() - start, absl::Seconds(5));
    return follower_.CopyChanges(std::max(kFollowPollInterval, 4 * poll_time));
  }

  absl::Status CatchUpAndCompare() {
    RETURN_IF_ERROR(WithProgress("Catching up", [&] { return follower_.CatchUp(); }));
    RETURN_IF_ERROR(follower_.etcd().CheckUsers(follower_.status()));
    const int64_t revision = follower_.revision();
    ASSIGN_OR_RETURN(const int64_t key_count,
                     WithProgress("Comparing", [&] { return follower_.CompareKeys(); }));

    // Leases have no revision, so only those that outlast the comparison must be in the standby.
    ASSIGN_OR_RETURN(const LeaseTtls before, follower_.CopyLeases());
    ASSIGN_OR_RETURN(const LeaseTtls stored, follower_.ReadStandbyLeases());
    ASSIGN_OR_RETURN(leases_, follower_.etcd().ReadLeases(before));
    for (const auto& [id, ttl] : before) {
      if (leases_.contains(id) && (!stored.contains(id) || stored.at(id) != ttl))
        return DivergenceError(absl::StrCat("the lease ", absl::Hex(id), " differs"));
    }
    ResultPrinter(json_).Add(
        {{"revision", revision}, {"keys", key_count}, {"leases", before.size()}},
        absl::StrCat("Equal at revision ", revision, ": ", key_count, " keys, ", before.size(),
                     " leases\n"));
    return absl::OkStatus();
  }

  absl::Status FenceAndCommit() {
    RETURN_IF_ERROR(follower_.ChangePhase(SwitchRequest::BEGIN));
    RETURN_IF_ERROR(follower_.CopyChanges(kSwitchNoticeTime));
    RETURN_IF_ERROR(follower_.CatchUp());
    FollowedEtcd& etcd = follower_.etcd();
    RETURN_IF_ERROR(etcd.Fence(follower_.status()));
    // The margin allows for a balancer whose clock runs slower.
    const MonotonicTime commit_time = SystemClock().Monotonic() + etcd::kMinFenceTime * 1.1;

    RETURN_IF_ERROR(follower_.CatchUp());
    RETURN_IF_ERROR(follower_.CopyCompaction());
    // A TTL changes only if its lease is granted again, which the check after the commit detects.
    if (leases_.size() <= kMaxLeasesToReadUnderFence) leases_.clear();
    ASSIGN_OR_RETURN(leases_, follower_.CopyLeases(leases_));
    ASSIGN_OR_RETURN(const LeaseTtls stored, follower_.ReadStandbyLeases());
    if (stored != leases_) return DivergenceError("the leases differ");
    fenced_standby_ = follower_.status();
    absl::SleepFor(commit_time - SystemClock().Monotonic());

    const MonotonicTime deadline = SystemClock().Monotonic() + kMaxCommitDelay;
    for (;; absl::SleepFor(kCommitRetryInterval)) {
      RETURN_IF_ERROR(CheckFence());
      const absl::Status status = follower_.ChangePhase(SwitchRequest::COMMIT);
      if (!absl::IsFailedPrecondition(status) || SystemClock().Monotonic() >= deadline)
        return status;
    }
  }

  absl::Status CheckFence() {
    FollowedEtcd& etcd = follower_.etcd();
    RETURN_IF_ERROR(etcd.CheckUsers(follower_.status()));
    RETURN_IF_ERROR(etcd.CheckForOtherAlarms(follower_.status()));
    RETURN_IF_ERROR(etcd.CheckNotFull(follower_.status()));
    ASSIGN_OR_RETURN(const int64_t etcd_revision, etcd.ReadFencedRevision(follower_.status()));
    if (etcd_revision == follower_.revision()) return absl::OkStatus();
    return absl::FailedPreconditionError("etcd has accepted a write despite its CORRUPT alarm");
  }

  absl::Status ConfirmSwitch() {
    const bool is_own_commit =
        fenced_standby_.has_value() &&
        fenced_standby_->position().epoch() == follower_.status().position().epoch();
    if (!is_own_commit) return PrintSwitched(kSwitchedEarlierText);
    const absl::Status status = CheckEtcdIsUnchanged();
    if (status.ok()) return PrintSwitched(kSwitchedText);
    return WithMessage(
        status, absl::StrCat("the switch is committed, but Synod may lack etcd's last changes: ",
                             status.message()));
  }

  // The alarms may have been disarmed between the last check and the commit. Raising them again
  // limits the damage.
  absl::Status CheckEtcdIsUnchanged() {
    FollowedEtcd& etcd = follower_.etcd();
    RETURN_IF_ERROR(etcd.Fence(*fenced_standby_));
    ASSIGN_OR_RETURN(const int64_t revision, etcd.ReadFencedRevision(*fenced_standby_));
    if (const int64_t copied = fenced_standby_->position().revision(); revision != copied) {
      return absl::FailedPreconditionError(absl::StrCat(
          "etcd's alarms were disarmed, and it has accepted the revisions ", copied + 1, " to ",
          revision,
          "; it is fenced again, so repeat in Synod what 'etcdctl watch --prefix \"\" --rev=",
          copied + 1, "' prints there"));
    }
    RETURN_IF_ERROR(etcd.CheckUsers(*fenced_standby_));

    ASSIGN_OR_RETURN(const LeaseTtls leases, etcd.ReadLeases());
    LeaseTtls differences;
    std::ranges::set_symmetric_difference(leases, leases_,
                                          std::inserter(differences, differences.end()));
    if (differences.empty()) return absl::OkStatus();
    return absl::FailedPreconditionError(absl::StrCat(
        differences.size(), " leases, such as ", absl::Hex(differences.begin()->first),
        ", were granted or revoked in etcd after they were copied; restart their clients"));
  }

  // The standby decides first, so that a fence is lifted only if its switch can no longer commit.
  absl::Status AbortUnlessSwitched(bool ends_epoch) {
    absl::Status status = follower_.Attach();
    if (status.ok() && ends_epoch) status = follower_.ChangePhase(SwitchRequest::ABORT);
    if (has_switched()) return absl::OkStatus();
    RETURN_IF_ERROR(status);
    return follower_.etcd().LiftFences(follower_.status());
  }

  absl::Status PrintSwitched(absl::string_view text) const {
    ResultPrinter(json_).Add({{"switched", true}}, text);
    return absl::OkStatus();
  }

  // Prints `text` unless it is empty or repeats the previous note.
  void Note(const std::string& text) {
    const absl::MutexLock lock(&note_mutex_);
    if (std::exchange(last_note_, text) == text || text.empty()) return;
    std::cerr << (IsInteractiveTerminal(STDERR_FILENO) ? kEraseLine : "") << ToSingleLine(text)
              << "\n";
  }

  const bool json_;
  absl::Mutex note_mutex_;
  std::string last_note_ ABSL_GUARDED_BY(note_mutex_);
  RetryingClient synod_;
  RetryingClient etcd_;
  Follower follower_{&synod_, &etcd_};
  LeaseTtls leases_;                             // As last copied.
  std::optional<StandbyStatus> fenced_standby_;  // The state that this command tries to commit.
  MonotonicTime report_time_ = MonotonicTime::InfinitePast();
  bool has_caught_up_ = false;
  bool has_checked_releases_ = false;
};

}  // namespace

CLI::Option* FollowArguments::AddFlags(CLI::App& command) {
  CLI::Option* const follow =
      command
          .add_option("--follow", etcd_endpoints,
                      "Keep the standby at --endpoints identical to the etcd at these endpoints")
          ->type_name("ADDRESSES");
  CLI::Option* const verify =
      command.add_flag("--verify", verifies, "Catch up, compare all keys and leases, and exit")
          ->needs(follow);
  CLI::Option* const take_over =
      command.add_flag("--switch", switches, "Verify, fence etcd, and let the standby take over")
          ->needs(follow)
          ->excludes(verify);
  command.add_flag("--abort", aborts, "Undo an interrupted switch, so that etcd accepts writes")
      ->needs(follow)
      ->excludes(verify, take_over);
  const auto add_file = [&](const std::string& name, std::string& file) {
    command.add_option("--etcd-" + name, file, "Like --" + name + ", but for etcd")
        ->type_name("FILE")
        ->needs(follow);
  };
  add_file("cacert", etcd_tls.trusted_ca);
  add_file("cert", etcd_tls.certificate);
  add_file("key", etcd_tls.key);
  return follow;
}

ExitCode RunFollowCommand(const Session& session, const FollowArguments& arguments) {
  const absl::StatusOr<Session> etcd =
      session.ForOtherCluster(arguments.etcd_endpoints, arguments.etcd_tls);
  if (!etcd.ok()) return Session::FailUsage(absl::StrCat("--follow: ", etcd.status().message()));

  const bool ends = arguments.verifies || arguments.switches || arguments.aborts;
  // Following has nothing to clean up.
  if (!ends) StopSignals::Install("synodctl").SetGracePeriod(absl::ZeroDuration());
  // A balancer passes a call through to etcd unless it names a shard.
  FollowCommand command(session.NamingShard(), *etcd,
                        ends ? kMaxOutageDuringSwitch : absl::InfiniteDuration());
  const absl::Status status = arguments.verifies   ? command.Verify()
                              : arguments.switches ? command.Switch()
                              : arguments.aborts   ? command.Abort()
                                                   : command.FollowUntilSwitched();
  return status.ok() ? kOk : Session::Fail(status);
}

}  // namespace synod::ctl
