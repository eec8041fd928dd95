// `undo` saves the difference between a prefix and its earlier state as a plan, and then prints and
// applies that file. See docs/operating/undo.md.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <filesystem>
#include <iostream>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/escaping.h"
#include "common/base/local_path.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/etcd/errors.h"
#include "common/etcd/shard_map.h"
#include "services/node/migration/etcd_source.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/archive/restore.h"
#include "services/tools/ctl/cli/archive_flags.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/resolve_time.h"
#include "services/tools/ctl/commands/atomic_file_writer.h"
#include "services/tools/ctl/commands/backup_source.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/terminal.h"
#include "services/tools/ctl/output/value_text.h"
#include "services/tools/ctl/store/prefix_history.h"
#include "services/tools/ctl/store/undo_client.h"
#include "services/tools/ctl/store/undo_report.h"
#include "services/tools/undo/apply.h"
#include "services/tools/undo/planner.h"
#include "services/tools/undo/restore_record.h"

namespace synod::ctl {
namespace {

constexpr char kUndoFromBackupAdvice[] = "; use --from to take the keys from a backup";

kv::Span UndoSpan(const std::string& prefix, bool is_exact) {
  return {prefix, is_exact ? prefix + '\0' : etcd::PrefixEnd(prefix)};
}

struct UndoArguments {
  std::optional<std::string> prefix;
  bool exact = false;
  bool is_prefix = false;
  archive::RestoreOptions target;  // Its revision and time apply to all sources.
  std::string from;
  std::string snapshot;  // The snapshot that `from` refers to, if any.
  archive::S3Options s3;
  bool skip_hash_check = false;
  bool only_deleted = false;
  bool allow_unordered = false;
  std::string save_plan;
  std::string plan;
  bool list = false;
  bool diff = false;
  bool apply = false;
  undo::ApplyOptions apply_options;

  kv::Span keys() const { return UndoSpan(*prefix, exact); }

  bool IsFromSnapshot() const { return !snapshot.empty(); }

  // Returns a usage error that the parser cannot detect, if there is one.
  std::optional<std::string> FindProblem() const {
    if (!plan.empty()) return std::nullopt;
    if (!prefix) return "a prefix or --plan is required";
    if (exact && prefix->empty()) return "--exact requires a key that is not empty";
    if (!exact && !is_prefix && !UndoPrefixFlag(*prefix).empty()) {
      return absl::StrCat(QuoteForShell(*prefix),
                          " does not end with a slash; add --exact for this key alone, or --prefix "
                          "for all keys that start with it");
    }
    if (IsFromSnapshot() && target.time)
      return absl::StrCat("--to-time requires an archive, but ", from, " is not one");
    if (!IsFromSnapshot() && !target.time && target.revision == 0)
      return "--to-revision or --to-time is required, unless --from is a snapshot file; see "
             "'synodctl history PREFIX --prefix'";
    if (std::error_code ignored; std::filesystem::exists(save_plan, ignored))
      return save_plan + " already exists; use it with --plan, or choose another file";
    return std::nullopt;
  }
};

absl::Status AddUndoAdvice(const absl::Status& status, absl::string_view advice) {
  return {status.code(), absl::StrCat(status.message(), advice)};
}

absl::Status ExplainIncompleteUndo(const absl::Status& error) {
  const bool is_full = etcd::ErrorOf(error) == etcd::Error::kNoSpace;
  return AddUndoAdvice(
      error,
      absl::StrCat(
          "; the undo is incomplete: ",
          is_full
              ? "free up space or raise --quota-backend-bytes, run 'synodctl alarm disarm', and "
              : "",
          "apply the same plan again"));
}

class UndoCommand {
 public:
  UndoCommand(const Session* session, const UndoArguments* arguments)
      : session_(*session),
        arguments_(*arguments),
        client_(session),
        report_(session->json(), arguments->list),
        path_(arguments->plan.empty() ? arguments->save_plan : arguments->plan) {
    if (path_.empty()) path_ = absl::StrFormat("undo-%08x.plan", RandomNumber() >> 32);
  }

  absl::StatusOr<ExitCode> Run() {
    if (arguments_.plan.empty()) RETURN_IF_ERROR(SavePlan());
    auto plan = WithProgress("Verifying the plan", [this] { return undo::PlanFile::Open(path_); });
    if (absl::IsUnknown(plan.status())) return plan.status();
    if (!plan.ok()) return Session::FailInput(plan.status());
    if (arguments_.diff) {
      RETURN_IF_ERROR(Connect().status());
      report_.set_differ(std::bind_front(&UndoCommand::DiffWithCurrentValue, this));
    }
    RETURN_IF_ERROR(report_.PrintPlan(*plan, arguments_.apply_options));
    if (arguments_.plan.empty())
      CheckOrderAcrossShards(UndoSpan(plan->info().prefix, plan->info().is_exact));
    if (doubt_) {
      report_.printer().Add({{"warning", doubt_->warning}}, "");
      std::cerr << "Warning: " << ToSingleLine(doubt_->warning) << "\n";
    }
    if (resolved_time_) {
      const absl::Time requested = *arguments_.target.time;
      WarnIfTimeIsUncertain(*resolved_time_, requested, "--to-revision", report_.printer());
      // The plan would revert the writes in question, although they may precede the time.
      if (arguments_.apply && resolved_time_->uncertain_revision != 0) {
        PrintApplyCommand("Nothing was changed. To apply this plan");
        return Session::FailInput(absl::InvalidArgumentError(absl::StrCat(
            "the time is too uncertain; list the writes in doubt with 'synodctl history PREFIX "
            "--prefix --rev=",
            resolved_time_->uncertain_revision,
            "' and use --to-revision, or review the plan and apply it with --plan")));
      }
    }
    if (report_.planned_keys() == 0) {
      report_.printer().Add(Json::object(), "Nothing to undo\n");
      RemoveUnnamedPlan();
      return kOk;
    }
    if (arguments_.apply && !doubt_) return ApplyPlan(*plan);
    PrintApplyCommand("Nothing was changed. To apply this plan");
    if (!arguments_.apply) return kOk;
    return Session::FailInput(absl::InvalidArgumentError(
        absl::StrCat(doubt_->error, " review the plan, and apply it with --plan")));
  }

 private:
  // A reason not to apply a new plan before someone has reviewed it.
  struct Doubt {
    std::string warning;
    std::string error = "the backup may be from another cluster;";
  };

  absl::StatusOr<cluster::v1::View> Connect() {
    auto view = client_.Connect();
    if (!absl::IsUnimplemented(view.status())) return view;
    return AddUndoAdvice(view.status(), "; undo requires a Synod cluster");
  }

  std::string DiffWithCurrentValue(const undo::Change& change) {
    UndoClient::Scan scan(&client_, UndoSpan(change.key, /*is_exact=*/true), /*revision=*/0);
    const absl::StatusOr<const mvccpb::KeyValue*> current = scan.Next();
    if (!current.ok()) return "    (" + ToSingleLine(current.status().message()) + ")\n";
    return FormatValueDiff(*current != nullptr ? (*current)->value() : "", change.value);
  }

  absl::Status SavePlan() {
    const std::string& prefix = *arguments_.prefix;
    ASSIGN_OR_RETURN(const cluster::v1::View view, Connect());
    // This also checks the user's permission before a backup is downloaded.
    ASSIGN_OR_RETURN(const int64_t start_revision, client_.CurrentRevision(arguments_.keys()));
    AtomicFileWriter file(path_);
    if (const absl::Status status = file.Create(); !status.ok())
      return AddUndoAdvice(status, "; choose a location with --save-plan");

    ProgressMeter progress("Comparing");
    undo::PlanWriter writer([&](absl::string_view bytes) {
      if (arguments_.from.empty()) progress.Add(bytes.size());
      return file.Write(bytes);
    });
    UndoClient::Scan current(&client_, arguments_.keys(), /*revision=*/0);
    using enum undo::Planner::Scope;
    undo::Planner planner(
        arguments_.only_deleted ? kDeletedKeys : kAllKeys, [&] { return current.Next(); }, &client_,
        &writer);
    ASSIGN_OR_RETURN(const archive::RestorePoint target,
                     arguments_.from.empty() ? ReadHistory(start_revision, planner)
                                             : ReadBackup(file.directory(), planner, progress));
    RETURN_IF_ERROR(planner.Finish());
    ASSIGN_OR_RETURN(const int64_t revision, client_.CurrentRevision(arguments_.keys()));
    RETURN_IF_ERROR(
        writer.Finish({view.cluster_uuid(), prefix, target.revision, revision, arguments_.exact}));
    RETURN_IF_ERROR(file.Finish());
    progress.Stop();

    for (const std::string& problem : target.problems) progress.Note("Warning: " + problem);
    if (target.time) {
      const std::string time = FormatTimeText(*target.time);
      report_.printer().Add({{"target_time", time}}, "Using the state of " + time + "\n");
      if (arguments_.target.time)
        resolved_time_ = ResolvedTime{target.revision, *target.time, target.uncertain_revision};
    }
    if (!target.cluster_uuid.empty() && target.cluster_uuid != view.cluster_uuid()) {
      doubt_ = {absl::StrCat("the backup is from cluster ", target.cluster_uuid,
                             ", but this is cluster ", view.cluster_uuid())};
    } else if (arguments_.IsFromSnapshot() &&
               (target.revision > revision || planner.Contradicts(target.revision))) {
      doubt_ = {"the snapshot does not match the history of this cluster"};
    }
    shard_map_ = view.shard_map();
    is_archive_unordered_ = target.is_unordered;
    return absl::OkStatus();
  }

  // A revision comes from one shard, so the plan may revert earlier writes of another shard. The
  // revision normally comes from a key with the prefix, which settles the order within one shard.
  void CheckOrderAcrossShards(const kv::Span& keys) {
    const int64_t revision = arguments_.target.revision;
    if (revision == 0 || arguments_.allow_unordered || arguments_.IsFromSnapshot() || doubt_ ||
        shard_map_.ranges().empty())
      return;
    std::set<absl::string_view> owners;  // The shards that held the keys after the revision.
    for (const etcd::ShardSegment& segment :
         etcd::SplitAtRanges(shard_map_, keys.lower, keys.upper))
      owners.insert(etcd::ShardFor(segment.range, revision + 1));
    const absl::StatusOr<bool> is_unordered =
        arguments_.from.empty() ? IsRevisionUnordered(session_, revision) : is_archive_unordered_;
    if (!is_unordered.value_or(owners.size() > 1)) return;
    if (owners.size() == 1) {
      return WarnOfUnorderedRevision(
          revision, "use --to-time unless the revision comes from a key with this prefix",
          report_.printer());
    }
    doubt_ = {is_unordered.ok() ? archive::DescribeUnorderedRevision(revision)
                                : absl::StrCat("cannot check the order of the shards' writes: ",
                                               is_unordered.status().message()),
              "the order of the writes in different shards is unknown; use --to-time, or"};
  }

  absl::StatusOr<ResolvedTime> ResolveTargetTime() {
    const absl::Time time = *arguments_.target.time;
    ASSIGN_OR_RETURN(const ResolvedTime resolved, ResolveTime(session_, *arguments_.prefix, time));
    if (!arguments_.exact || resolved.uncertain_revision == 0) return resolved;
    // The uncertain writes may belong to other keys that start with this key.
    ASSIGN_OR_RETURN(const UndoClient::LastChange last,
                     client_.FindLastChange(*arguments_.prefix, resolved.uncertain_revision));
    if (last.revision <= resolved.revision) return ResolvedTime{resolved.revision, time};
    return ResolvedTime{resolved.revision, resolved.time, last.revision};
  }

  // This method and the next pass the target's keys to `planner`.
  absl::StatusOr<archive::RestorePoint> ReadHistory(int64_t current_revision,
                                                    undo::Planner& planner) {
    archive::RestorePoint target;
    target.revision = arguments_.target.revision;
    if (target.revision > current_revision) {
      return absl::OutOfRangeError(absl::StrCat(
          "--to-revision=", target.revision, " exceeds the current revision, ", current_revision));
    }
    if (arguments_.target.time) {
      const auto resolved = ResolveTargetTime();
      if (absl::IsOutOfRange(resolved.status())) {
        ASSIGN_OR_RETURN(const bool is_compacted, client_.IsCompacted(arguments_.keys(), 1));
        if (is_compacted) return AddUndoAdvice(resolved.status(), kUndoFromBackupAdvice);
        doubt_ = {absl::StrCat("the cluster is younger than that, so the plan returns to its empty "
                               "start; to choose a later point, run: synodctl history ",
                               QuoteForShell(*arguments_.prefix), " --prefix"),
                  "the time is before the start of the cluster;"};
        target.revision = 1;
        return target;
      }
      RETURN_IF_ERROR(resolved.status());
      target.revision = resolved->revision;
      target.time = resolved->time;
      target.uncertain_revision = resolved->uncertain_revision;
    }
    for (UndoClient::Scan scan(&client_, arguments_.keys(), target.revision);;) {
      const absl::StatusOr<const mvccpb::KeyValue*> pair = scan.Next();
      if (absl::IsOutOfRange(pair.status())) {
        return absl::OutOfRangeError(absl::StrCat("revision ", target.revision,
                                                  " has been compacted", kUndoFromBackupAdvice));
      }
      RETURN_IF_ERROR(pair.status());
      if (*pair == nullptr) return target;
      RETURN_IF_ERROR(planner.AddTarget(**pair));
    }
  }

  absl::StatusOr<archive::RestorePoint> ReadBackup(const std::string& temp_dir,
                                                   undo::Planner& planner,
                                                   ProgressMeter& progress) {
    const std::string& from = arguments_.from;
    archive::RestoreOptions options = arguments_.target;
    options.temp_dir = temp_dir;
    options.on_progress = std::bind_front(&ProgressMeter::Add, &progress);
    const kv::Span span = arguments_.keys();
    mvccpb::KeyValue pair;
    const auto visit = [&](const kv::KeyValueView& view) {
      pair.set_key(view.key.data(), view.key.size());
      pair.set_value(view.value.data(), view.value.size());
      pair.set_lease(view.lease);
      return planner.AddTarget(pair);
    };
    if (!arguments_.IsFromSnapshot()) {
      ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(from, arguments_.s3));
      return archive::ReadKeys(*store, options, span, visit);
    }
    const BackupSource source = {from, arguments_.s3, options, arguments_.skip_hash_check};
    const auto snapshot =
        source.OpenSnapshot(arguments_.snapshot, SnapshotPasses::kReadKeys, progress);
    if (absl::IsDataLoss(snapshot.status())) return snapshot.status();
    if (!snapshot.ok()) return absl::InvalidArgumentError(snapshot.status().message());
    ASSIGN_OR_RETURN(const auto corrupt_members, migration::CorruptMembers(*snapshot));
    if (!corrupt_members.empty())
      doubt_ = {"etcd had a CORRUPT alarm", "the snapshot may have wrong values;"};
    archive::RestorePoint target;
    ASSIGN_OR_RETURN(target.cluster_uuid, etcd_snapshot::ReadClusterUuid(*snapshot));
    ASSIGN_OR_RETURN(target.revision,
                     archive::ReadSnapshotKeys(*snapshot, options.revision, temp_dir, span, visit));
    return target;
  }

  absl::StatusOr<ExitCode> ApplyPlan(undo::PlanFile& plan) {
    const undo::PlanInfo info = plan.info();
    PrintApplyCommand("Applying. If interrupted");
    ASSIGN_OR_RETURN(const cluster::v1::View view, Connect());
    if (view.cluster_uuid() != info.cluster_uuid) {
      return Session::FailInput(absl::InvalidArgumentError(
          absl::StrCat("the plan is for cluster ", info.cluster_uuid, ", but this is cluster ",
                       view.cluster_uuid(), "; check --endpoints, or make a new plan")));
    }
    shard_map_ = view.shard_map();
    undo::ApplyOptions options = arguments_.apply_options;
    for (const shardpb::Range& range : view.shard_map().ranges())
      options.boundaries.insert({range.prefix(), etcd::PrefixEnd(range.prefix())});
    ASSIGN_OR_RETURN(const int64_t start_revision,
                     client_.CurrentRevision(UndoSpan(info.prefix, info.is_exact)));
    // A plan that this command has just made is too recent to justify a call per key.
    options.check_history = !arguments_.plan.empty() && start_revision > info.revision;

    ProgressMeter progress("Applying");
    if (arguments_.list) progress.Stop();
    uint64_t remaining_bytes = report_.planned_bytes();
    const absl::Status status =
        undo::Apply(plan, options, client_, [&](const undo::Change& change, undo::Outcome outcome) {
          progress.Add(change.bytes(), remaining_bytes -= change.bytes());
          report_.AddOutcome(change, outcome);
        });
    progress.Stop();
    report_.PrintOutcomes();
    PrintRevertCommand(info, start_revision);
    if (!status.ok()) return ExplainIncompleteUndo(status);
    if (report_.skipped_keys() > 0) return kKeysSkipped;
    RemoveUnnamedPlan();
    return kOk;
  }

  void PrintApplyCommand(absl::string_view introduction) {
    const undo::ApplyOptions& options = arguments_.apply_options;
    std::string command = "synodctl undo --plan=" + QuoteForShell(path_);
    if (options.include_leased) command += " --include-leased";
    if (options.drop_ended_leases) command += " --drop-ended-leases";
    if (options.allow_compacted) command += " --allow-compacted";
    if (options.max_txn_keys > 1)
      absl::StrAppend(&command, " --max-txn-keys=", options.max_txn_keys);
    report_.printer().Add({{"plan", path_}},
                          absl::StrCat(introduction, ", run: ", command, " --apply\n"));
  }

  void PrintRevertCommand(const undo::PlanInfo& info, int64_t start_revision) {
    std::string text = absl::StrCat(
        "To undo this undo, run: synodctl undo --to-revision=", start_revision,
        arguments_.apply_options.include_leased ? " --include-leased" : "",
        shard_map_.ranges().empty() ? "" : " --allow-unordered",
        info.is_exact ? " --exact" : UndoPrefixFlag(info.prefix),
        absl::StartsWith(info.prefix, "-") ? " -- " : " ", QuoteForShell(info.prefix), "\n");
    if (!arguments_.plan.empty() && info.revision < start_revision) {
      absl::StrAppend(&text,
                      "That keeps the writes of any earlier run. The plan was made at revision ",
                      info.revision, "\n");
    }
    // If this run wrote nothing, the command would only revert the writes of other clients. A write
    // whose response was lost is not counted as applied.
    if (report_.applied_keys() == 0 && !client_.had_unknown_outcome()) text.clear();
    report_.printer().Add({{"revert_revision", start_revision}, {"plan_revision", info.revision}},
                          text);
  }

  // Removes a plan that is no longer needed, unless the user chose its path.
  void RemoveUnnamedPlan() {
    const bool is_removed =
        arguments_.plan.empty() && arguments_.save_plan.empty() && std::remove(path_.c_str()) == 0;
    if (is_removed) std::remove(undo::RestoreRecord::PathFor(path_).c_str());
    report_.printer().Add({{"plan", is_removed ? Json() : Json(path_)}}, "");
  }

  const Session& session_;
  const UndoArguments& arguments_;
  UndoClient client_;
  UndoReport report_;
  std::optional<ResolvedTime> resolved_time_;  // Set for --to-time.
  std::string path_;                           // The plan file.
  std::optional<Doubt> doubt_;
  shardpb::ShardMap shard_map_;
  bool is_archive_unordered_ = false;
};

// Adds the arguments that determine the contents of a new plan.
void AddUndoPlanningFlags(CLI::App& command, UndoArguments& arguments) {
  // Not "prefix": CLI11 2.4 rejects a positional argument that has the name of a flag.
  command.add_option_function<std::string>(
      "PREFIX", [&arguments](const std::string& prefix) { arguments.prefix = prefix; },
      "Prefix of the keys (\"\" for all keys)");
  command.add_flag("--exact", arguments.exact,
                   "Select only this key, not all keys that start with it");
  command.add_flag("--prefix", arguments.is_prefix,
                   "Select all keys that start with it (the default if it ends with a slash)");
  command.get_option("--exact")->excludes("--prefix");
  auto* revision =
      command.add_option("--to-revision", arguments.target.revision, "Revision to return to")
          ->check(CLI::Range(int64_t{1}, INT64_MAX).description(""));
  AddTimeFlag(command, "--to-time", arguments.target.time, "Time to return to")->excludes(revision);
  auto* from = command.add_option(
      "--from", arguments.from,
      "Take the keys from a snapshot or an archive, local or in S3, instead of the history");
  from->type_name("BACKUP");
  command
      .add_option("--cluster-uuid", arguments.target.cluster_uuid,
                  "Cluster to read if the archive holds several")
      ->type_name("UUID")
      ->needs(from);
  command.add_flag("--skip-hash-check", arguments.skip_hash_check, kSkipHashCheckHelp)->needs(from);
  command.add_flag("--only-deleted", arguments.only_deleted,
                   "Restore deleted keys, and leave all existing keys alone");
  command.add_flag("--allow-unordered", arguments.allow_unordered,
                   "Accept a revision around which shards wrote independently of each other");
  command
      .add_option("--save-plan", arguments.save_plan,
                  "File for the plan (default: a new file in the current directory)")
      ->type_name("FILE");
}

}  // namespace

void AddUndoCommand(CLI::App& app, Action& action) {
  const auto arguments = std::make_shared<UndoArguments>();
  auto* command = app.add_subcommand("undo", "Returns the keys with a prefix to an earlier state");
  AddUndoPlanningFlags(*command, *arguments);
  command->add_option("--plan", arguments->plan, "Use a saved plan instead of making a new one")
      ->type_name("FILE")
      ->excludes("PREFIX", "--exact", "--to-revision", "--to-time", "--from", "--only-deleted",
                 "--save-plan");
  command->add_flag("--list", arguments->list, "List all keys instead of a sample");
  command->add_flag("--diff", arguments->diff,
                    "Show how the value of each listed key would change");
  command->add_flag("--apply", arguments->apply, "Write the changes instead of only printing them");
  command->add_flag("--include-leased", arguments->apply_options.include_leased,
                    "Also change keys with a live lease, which can break locks and elections");
  command->add_flag("--drop-ended-leases", arguments->apply_options.drop_ended_leases,
                    "If a key's lease has ended, write the key without a lease");
  command->add_flag("--allow-compacted", arguments->apply_options.allow_compacted,
                    "Restore keys even if the history since the plan has been compacted");
  command
      ->add_option(
          "--max-txn-keys", arguments->apply_options.max_txn_keys,
          "Keys per transaction; more are faster, but a resumed watch may miss some of them")
      ->capture_default_str()
      ->check(CLI::Range(1, 1024));
  AddIdentityFlag(*command, arguments->target.identities);
  AddS3Flags(*command, arguments->s3);
  SetAction(command, action, [arguments](const Session& session) {
    if (!arguments->from.empty()) {
      const auto snapshot =
          BackupSource{arguments->from, arguments->s3, arguments->target}.FindSnapshot();
      if (!snapshot.ok()) return Session::Fail(snapshot.status());
      arguments->snapshot = *snapshot;
    }
    if (const auto problem = arguments->FindProblem()) return Session::FailUsage(*problem);
    const absl::StatusOr<ExitCode> code = UndoCommand(&session, arguments.get()).Run();
    if (code.ok()) return *code;
    return arguments->from.empty() ? Session::Fail(code.status())
                                   : Session::FailReadingBackup(code.status());
  });
}

}  // namespace synod::ctl
