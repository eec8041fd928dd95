#include "services/node/recovery/survivor.h"

#include <algorithm>
#include <filesystem>
#include <optional>
#include <system_error>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/file_type.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/node/recovery/shard_copies.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "services/replication/cluster/snapshot/state_recovery.h"
#include "services/replication/interface/peer_info.h"
#include "services/storage/durable_file.h"
#include "services/storage/engine/rocksdb_manifest.h"
#include "services/storage/engine/value_record.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"
#include "services/storage/media.h"
#include "services/storage/snapshot/state_directories.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/mvcc/damage.h"

namespace synod::recovery {
namespace {

using FileOrError = absl::StatusOr<std::unique_ptr<storage::File>>;

class WriteDiscardingFile final : public storage::File {
 public:
  // If `file` is null, the file is empty.
  explicit WriteDiscardingFile(std::unique_ptr<storage::File> file) : file_(std::move(file)) {}

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    return file_ == nullptr ? std::string() : file_->ReadAt(offset, size);
  }
  absl::StatusOr<uint64_t> Size() const override { return file_ == nullptr ? 0 : file_->Size(); }
  absl::Status WriteAt(uint64_t, absl::string_view) override { return absl::OkStatus(); }
  absl::Status Sync() override { return absl::OkStatus(); }

 private:
  const std::unique_ptr<storage::File> file_;
};

// An Env that reads the real file system and discards all modifications. Opening an acceptor log
// rewrites some of its files and preallocates others. With this Env, the ordinary code can open a
// log that must remain unchanged, even on a read-only file system. The log never reads back what it
// writes while it is being opened.
//
// Thread safety: see storage::Env.
class WriteDiscardingEnv final : public storage::Env {
 public:
  FileOrError Open(const std::string& path) override {
    FileOrError file = storage::Env::Posix()->OpenForReading(path);
    if (!file.ok()) return file;
    return std::make_unique<WriteDiscardingFile>(*std::move(file));
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return Posix()->List(dir);
  }
  FileOrError CreateZeroed(const std::string&, uint64_t) override {
    return std::make_unique<WriteDiscardingFile>(nullptr);
  }
  absl::Status Rename(const std::string&, const std::string&) override { return absl::OkStatus(); }
  absl::Status Remove(const std::string&) override { return absl::OkStatus(); }
  absl::Status SyncDir(const std::string&) override { return absl::OkStatus(); }
  absl::Status CreateDirs(const std::string&) override { return absl::OkStatus(); }
};

// Returns the Env. It is never destroyed.
storage::Env* ReadOnlyEnv() {
  static WriteDiscardingEnv* const env = new WriteDiscardingEnv;
  return env;
}

absl::string_view DescribeGap(Gap gap) {
  switch (gap) {
    case Gap::kMissing:
      return "this member never received it";
    case Gap::kCorrupt:
      return "the log is corrupt";
    case Gap::kNewerLeader:
      return "this member missed values from a newer leader";
    case Gap::kOverruled:
      return "it was proposed by a deposed leader";
    case Gap::kDamagedState:
      return "the database is damaged";
    case Gap::kNone:
      break;
  }
  return "the log ends";
}

std::string FormatPosition(const Report::Position& position) {
  return absl::StrCat("through slot ", position.slot.value(), ", revision ", position.revision);
}

namespace fs = std::filesystem;

// Copies the file or directory `from`, if it exists. The engine never modifies the SST, parity and
// value log files that it finds when it is opened, so symbolic links can stand in for them.
// Deleting such a file from the copy removes only the link. An unreadable file is omitted and added
// to `read_errors`, because opening the copy shows whether the file is needed.
absl::Status CopyState(const fs::path& from, const fs::path& to,
                       std::vector<absl::Status>& read_errors) {
  storage::Env* const env = storage::Env::Posix();
  std::error_code error;
  const fs::file_type type = fs::status(from, error).type();
  if (type == fs::file_type::not_found) return absl::OkStatus();
  if (error) return IoError(error.value(), "stat " + from.string());
  if (type == fs::file_type::directory) {
    ASSIGN_OR_RETURN(const auto names, env->List(from));
    RETURN_IF_ERROR(env->CreateDirs(to));
    for (const std::string& name : names)
      RETURN_IF_ERROR(CopyState(from / name, to / name, read_errors));
    return absl::OkStatus();
  }
  if (from.extension() == ".sst" || from.extension() == ".parity" ||
      absl::StartsWith(from.filename().string(), storage::kValueFilePrefix)) {
    const fs::path target = fs::absolute(from, error);
    if (!error) fs::create_symlink(target, to, error);
    return IoError(error.value(), "cannot create " + to.string());
  }
  if (from.filename().string().starts_with("LOG")) return absl::OkStatus();  // RocksDB's messages.

  // Read and write separately, because only a failed read can mean that the file is damaged.
  absl::StatusOr<std::string> contents = absl::DataLossError("it is not a regular file");
  if (type == fs::file_type::regular) contents = storage::ReadWholeFile(env, from);
  if (IsDeviceError(contents.status())) contents = storage::ReadWholeFile(env, from);
  if (contents.ok()) {
    ASSIGN_OR_RETURN(const auto file, env->CreateZeroed(to, 0));
    return file->WriteAt(0, *contents);
  }
  if (!storage::IsCorruptOrUnreadable(contents.status())) return contents.status();
  read_errors.push_back(
      WithMessage(contents.status(),
                  absl::StrCat("cannot copy ", from.string(), ": ", contents.status().message())));
  return absl::OkStatus();
}

// Returns the newest membership in the state or in the selected values, if there is any.
std::optional<paxos::Configuration> FindNewestConfiguration(const kv::StateMachine& machine,
                                                            const Selection& selection) {
  for (auto it = selection.values.rbegin(); it != selection.values.rend(); ++it) {
    if (it->value.kind() != paxos::Value::Kind::kConfiguration) continue;
    const auto change = paxos::ConfigurationChange::Parse(it->value.configuration().payload);
    if (change.ok()) return change->next;
  }
  const auto history = paxos::ConfigurationHistory::Parse(machine.configurations());
  if (!history.ok() || history->empty()) return std::nullopt;
  return *history->latest().configuration;
}

void ReportMembers(const paxos::Configuration& configuration, Report& report) {
  for (cluster::Member& member : cluster::MembersOf(configuration)) {
    if (member.id == report.self.id) {
      report.self = std::move(member);
    } else if (configuration.IsVoter(member.id)) {
      report.other_voters.push_back(std::move(member));
    }
  }
}

// A membership change has no commands, so it is applied like a no-op. After an error, the views of
// `machine` still show the previous slot.
absl::Status ApplyValue(const paxos::ChosenValue& value, kv::StateMachine& machine) {
  kv::SlotCommands slot{value.slot, {}};
  for (const paxos::CommandView& command : value.value.Commands()) {
    slot.commands.push_back(command.payload);
  }
  return machine.Apply(absl::MakeConstSpan(&slot, 1), [](size_t, size_t) { return false; })
      .status();
}

}  // namespace

// Records why reads fail, and handles the logged transactions that compare or sort a damaged value.
// A node would wait for a copy from a peer. A recovery has no replica to agree with, so it may
// substitute zeros, which are never stored.
class Survivor::DamageRecorder final : public kv::DamageHandler {
 public:
  explicit DamageRecorder(Survivor& survivor) : survivor_(survivor) {}

  absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                          const storage::EngineReader&, bool must_wait) override {
    OnReadError(value.cause);
    if (!must_wait) return kv::LostValueError(value);
    std::string problem = absl::StrCat("a logged transaction depends on the damaged value of key ",
                                       etcd_snapshot::FormatKeyList({.keys = {value.id.key}}),
                                       " and may take the wrong branch");
    if (!survivor_.options_.skip_damaged_values) return absl::DataLossError(problem);
    std::vector<std::string>& problems = survivor_.report_.problems;
    if (std::ranges::count(problems, problem) == 0) problems.push_back(std::move(problem));
    return value.Zeros();
  }

  void OnReadError(const absl::Status& error) override { survivor_.RecordReadError(error); }

 private:
  Survivor& survivor_;
};

std::vector<std::string> FormatSummary(const Report& report) {
  std::string accepted = "none";
  if (report.last.slot > report.chosen.slot) {
    accepted =
        absl::StrCat(FormatPosition(report.last), " (commands: ", report.accepted_commands,
                     ", skipped membership changes: ", report.skipped_membership_changes, ")");
  }
  std::string dropped = "none";
  if (report.gap != Gap::kNone) {
    dropped = absl::StrCat("from slot ", report.last.slot.next().value(), ", because ",
                           DescribeGap(report.gap), " (values: ", report.dropped_slots, ")");
  }
  return {absl::StrCat("Member: ", HexId(report.self.id), " of cluster ", HexId(report.cluster),
                       report.self.name.empty() ? "" : absl::StrCat(" (", report.self.name, ")"),
                       report.shard.empty() ? "" : ", shard ", report.shard),
          absl::StrCat("Kept, chosen: ", FormatPosition(report.chosen)),
          absl::StrCat("Kept, accepted but not known to be chosen: ", accepted),
          absl::StrCat("Not kept: ", dropped),
          absl::StrCat("Authentication: ", report.auth_enabled ? "enabled" : "disabled")};
}

std::vector<std::string> FormatWarnings(const Report& report) {
  std::vector<std::string> warnings = report.problems;
  for (const kv::Span& range : report.skipped.ranges) {
    warnings.push_back("skipped the damaged key range " +
                       etcd_snapshot::FormatKeyList({.ranges = {range}}));
  }
  for (const std::string& key : report.skipped.keys) {
    warnings.push_back(
        absl::StrCat("skipped key \"", absl::CHexEscape(key), "\", whose value is damaged"));
  }
  warnings.emplace_back("writes that were acknowledged by the other members alone are lost");
  warnings.emplace_back("writes that were never acknowledged may appear");
  return warnings;
}

absl::StatusOr<std::unique_ptr<Survivor>> Survivor::Open(Options options) {
  ASSIGN_OR_RETURN(auto work_dir, WorkDirectory::Create(options.work_parent_dir));
  std::unique_ptr<Survivor> survivor(new Survivor(std::move(options), std::move(work_dir)));
  if (const absl::Status status = survivor->Explain(survivor->Load()); !status.ok()) {
    return WithMessage(status, absl::StrCat("cannot recover ", survivor->options_.data_dir, ": ",
                                            status.message()));
  }
  return survivor;
}

Survivor::Survivor(Options options, std::unique_ptr<WorkDirectory> work_dir)
    : options_(std::move(options)),
      work_dir_(std::move(work_dir)),
      damage_recorder_(std::make_unique<DamageRecorder>(*this)) {}

Survivor::~Survivor() = default;

void Survivor::RecordReadError(const absl::Status& error) {
  const bool is_damage =
      (absl::IsDataLoss(error) && !IsDeviceError(error)) || kv::IsLostValue(error);
  // An error that no damage explains is the one to report, because it ends the recovery.
  if (!is_damage && (read_error_.ok() || !storage::IsCorruptOrUnreadable(error)))
    read_error_ = error;
}

absl::Status Survivor::Explain(const absl::Status& status) const {
  if (!absl::IsDataLoss(status) && status != kv::ToReadStatus(kv::Error::kReadFailed))
    return status;
  absl::Status cause = read_error_;
  for (const std::unique_ptr<Survivor>& shard : other_shards_) cause.Update(shard->read_error_);
  if (cause.ok()) return status;
  if (!storage::IsCorruptOrUnreadable(cause)) return cause;
  return WithMessage(cause, absl::StrCat(cause.message(),
                                         "; try again; if the error persists: ", status.message()));
}

absl::Status Survivor::Load() {
  ASSIGN_OR_RETURN(const bool is_being_replaced, IsBeingReplaced(options_.data_dir));
  if (is_being_replaced) {
    return absl::FailedPreconditionError(
        "an earlier recovery of this directory was interrupted; start synod-node to complete it");
  }
  const std::string log_dir = datadir::LogDirOf(options_.data_dir);
  const auto identity = storage::ReadIdentity(ReadOnlyEnv(), log_dir);
  if (absl::IsNotFound(identity.status())) {
    return absl::FailedPreconditionError(
        "log/identity does not exist; specify the data directory of a surviving Synod member, or "
        "the removed-* directory of a removed one");
  }
  if (!identity.ok()) return identity.status();
  report_.cluster = identity->cluster;
  const auto token = datadir::ReadClusterToken(ReadOnlyEnv(), options_.data_dir);
  if (!token.ok()) RETURN_IF_ERROR(SkipSmallFile(token.status()));
  report_.cluster_token = token.value_or(std::string(cluster::kLostClusterToken));
  report_.self.id = identity->node;
  ASSIGN_OR_RETURN(const auto log,
                   storage::AcceptorLog::Open(ReadOnlyEnv(), {.dir = log_dir,
                                                              .cluster = identity->cluster,
                                                              .node = identity->node,
                                                              .spare_segments = 0}));
  for (const std::string& location : log->damage()) {
    report_.problems.push_back("log corrupt: " + location);
  }
  RETURN_IF_ERROR(OpenState(*log));
  state_->machine->SetDamageHandler(damage_recorder_.get());

  const Slot truncated_through = log->State().truncated_through;
  const Slot applied = std::max(state_->machine->applied(), truncated_through);
  ASSIGN_OR_RETURN(auto values, log->ReadAbove(applied));
  const Selection selection = SelectValues(log->State(), applied, std::move(values));
  if (!applied && selection.values.empty()) {
    return absl::FailedPreconditionError(
        "this member never received the cluster's data; use another member or a backup");
  }
  if (const auto configuration = FindNewestConfiguration(*state_->machine, selection)) {
    ReportMembers(*configuration, report_);
  }
  ASSIGN_OR_RETURN(std::string lost_slots, Replay(selection, truncated_through));
  if (report_.gap == Gap::kCorrupt) {
    lost_slots = absl::StrCat("cannot read the log from slot ", report_.last.slot.next().value(),
                              " on, which holds all writes after revision ", report_.last.revision,
                              log->damage().empty() ? "" : " (" + log->damage().front() + ")");
  }
  report_.revision = report_.last.revision;
  report_.is_standby = state_->machine->View()->alarms().is_standby();
  absl::Status verified;
  if (const auto view = state_->machine->View(); kv::IsSharded(view->shard_state())) {
    report_.shard = view->shard_state()->name();
  } else {
    parts_.emplace().push_back({this, kv::Span()});
    verified = Verify();
  }
  // A single error names both the lost slots and the lost keys, because one flag accepts both.
  if (!lost_slots.empty()) {
    if (!options_.skip_damaged_values) {
      return absl::DataLossError(absl::StrCat(
          lost_slots, "; ",
          verified.ok() ? "use --skip-damaged-values to accept that" : verified.message()));
    }
    report_.problems.push_back(lost_slots);
  }
  const bool has_losses = !lost_slots.empty() || !report_.skipped.empty();
  if (has_losses && !truncated_through && log->damage().empty() && report_.gap != Gap::kCorrupt) {
    report_.problems.emplace_back(
        "the log is complete, so it can rebuild what is damaged; recover a copy of this directory "
        "from which all entries named state* have been removed");
    if (absl::IsDataLoss(verified))
      return WithMessage(verified, absl::StrCat(verified.message(), "; ", report_.problems.back()));
  }
  return verified;
}

absl::Status Survivor::SkipSmallFile(const absl::Status& error) {
  if (!absl::IsDataLoss(error) && !(IsDeviceError(error) && options_.skip_damaged_values)) {
    return WithMessage(
        error,
        absl::StrCat(error.message(), IsDeviceError(error)
                                          ? "; if the error persists, use --skip-damaged-values"
                                          : ""));
  }
  report_.problems.emplace_back(error.message());
  return absl::OkStatus();
}

absl::StatusOr<ClusterUuid> Survivor::ReadUuid() {
  const absl::StatusOr<ClusterUuid> uuid =
      datadir::ReadClusterUuid(ReadOnlyEnv(), options_.data_dir);
  if (!uuid.ok()) RETURN_IF_ERROR(SkipSmallFile(uuid.status()));
  return uuid.value_or(ClusterUuid());
}

absl::Status Survivor::Verify() {
  const std::shared_ptr<const kv::ReadView> view = state_->machine->View();
  etcd_snapshot::BackupBuilder builder(/*options=*/std::nullopt, view.get());
  RETURN_IF_ERROR(AddContents(builder));
  report_.skipped = std::move(builder.skipped_keys());
  if (!report_.skipped.empty()) {
    // An empty store would look like a successful recovery to a script, and to the clients.
    if (builder.key_count() == 0)
      return absl::DataLossError("no key is readable; use another member or a backup");
    if (!read_error_.ok()) report_.problems.emplace_back(read_error_.message());
  }
  if (builder.keys_without_lease() > 0) {
    report_.problems.push_back(absl::StrCat("omitted keys whose leases have ended or are lost: ",
                                            builder.keys_without_lease()));
  }
  return absl::OkStatus();
}

absl::Status Survivor::AddContents(etcd_snapshot::BackupBuilder& builder) const {
  if (!parts_) return absl::FailedPreconditionError("a shard cannot be recovered alone");
  for (const auto& [member, keys] : *parts_)
    RETURN_IF_ERROR(
        builder.AddKeys(*member->state_->machine->View(), keys, options_.stop_requested));
  RETURN_IF_ERROR(builder.AddLeasesAndAuth(*state_->machine->View()));
  using enum etcd_snapshot::DamagedValues;
  return builder.CheckDamage(options_.skip_damaged_values ? kSkip : kFail);
}

absl::StatusOr<std::unique_ptr<Survivor>> Survivor::MergeShards(
    std::vector<std::unique_ptr<Survivor>> members, const std::vector<std::string>& lost_shards) {
  std::vector<ShardDirectory> directories;
  std::vector<std::string> problems;
  for (const std::unique_ptr<Survivor>& member : members) {
    const std::string& dir = member->options_.data_dir;
    const Report& report = member->report_;
    ASSIGN_OR_RETURN(const ClusterUuid uuid, member->ReadUuid());
    const std::shared_ptr<const kv::ReadView> view = member->state_->machine->View();
    directories.push_back(
        {dir, uuid ? uuid.ToString() : "", std::nullopt, report.revision, report.last.slot});
    if (view->shard_state() != nullptr) directories.back().state = *view->shard_state();
    for (const std::string& problem : report.problems)
      problems.push_back(absl::StrCat(dir, ": ", problem));
  }
  ASSIGN_OR_RETURN(const ShardCopies copies, ChooseShardCopies(directories, lost_shards));
  problems.insert(problems.end(), copies.warnings.begin(), copies.warnings.end());
  std::vector<Part> parts;
  for (const auto& [keys, directory] : copies.parts)
    parts.push_back({members[directory].get(), keys});

  std::unique_ptr<Survivor> root = std::move(members[copies.root]);
  std::erase(members, nullptr);
  root->other_shards_ = std::move(members);
  root->parts_ = std::move(parts);
  root->report_.problems = std::move(problems);
  root->report_.revision =
      std::ranges::max_element(directories, {}, &ShardDirectory::revision)->revision;
  RETURN_IF_ERROR(root->Explain(root->Verify()));
  return root;
}

absl::Status Survivor::CopyStates() {
  ASSIGN_OR_RETURN(const auto names, storage::Env::Posix()->List(options_.data_dir));
  for (const std::string& name : names) {
    const bool is_quarantined = absl::StartsWith(name, datadir::kQuarantinePrefix);
    if (!is_quarantined && std::ranges::count(storage::kStateEntries, name) == 0) continue;
    const fs::path copy = fs::path(work_dir_->path()) / name;
    std::vector<absl::Status> read_errors;
    absl::Status status = CopyState(fs::path(options_.data_dir) / name, copy, read_errors);
    if (status.ok()) {
      ASSIGN_OR_RETURN(const fs::file_type type, datadir::FileTypeOf(copy));
      if (type == fs::file_type::directory) status = storage::SalvageRocksdbMetadata(copy);
    }
    if (!status.ok()) {
      // Report an unreadable quarantined state and continue, because most recoveries do not need
      // it. A partial copy could describe an older database.
      if (!is_quarantined || !storage::IsCorruptOrUnreadable(status)) return status;
      RETURN_IF_ERROR(RemoveTree(storage::Env::Posix(), copy));
      read_errors.push_back(status);
    }
    for (const absl::Status& error : read_errors) {
      RecordReadError(error);
      report_.problems.emplace_back(error.message());
    }
  }
  return absl::OkStatus();
}

absl::Status Survivor::OpenState(storage::AcceptorLog& log) {
  RETURN_IF_ERROR(CopyStates());
  storage::Env* const env = storage::Env::Posix();
  const std::string& copy_dir = work_dir_->path();
  ASSIGN_OR_RETURN(const auto directories, storage::StateDirectories::Open(env, copy_dir));
  datadir::RocksdbStateStore store(env, copy_dir);
  ASSIGN_OR_RETURN(state_, cluster::RecoverState({report_.cluster, env, directories.get(), &store},
                                                 log, options_.stop_requested, report_.problems));
  const Slot applied = state_->machine->applied();
  const Slot truncated_through = log.State().truncated_through;
  if (applied < truncated_through) {
    ASSIGN_OR_RETURN(const ClusterUuid uuid, ReadUuid());
    state_ = uuid ? store.OpenQuarantined(uuid) : nullptr;
    // The UUIDs cannot be compared if log/cluster-uuid is lost, or if the state has not been
    // flushed since its restore.
    const bool is_unverified = state_ == nullptr;
    if (is_unverified)
      state_ = store.OpenQuarantined(uuid ? std::optional(ClusterUuid()) : std::nullopt);
    if (state_ == nullptr || state_->machine->applied() <= applied) {
      return absl::DataLossError(
          absl::StrCat("the database is missing or corrupt (it ends at slot ", applied.value(),
                       ", and the log starts after slot ", truncated_through.value(),
                       "); use another member or a backup"));
    }
    if (is_unverified) {
      const std::string problem =
          "the quarantined database may belong to another cluster, because "
          "it has no cluster UUID or log/cluster-uuid is lost";
      if (!options_.skip_damaged_values)
        return absl::DataLossError(problem + "; use --skip-damaged-values to accept that");
      report_.problems.push_back(problem);
    }
    report_.problems.push_back(absl::StrCat(
        "the log cannot rebuild the database; using ", fs::path(state_->dir).filename().string(),
        ", which ends at slot ", state_->machine->applied().value()));
  }
  // Reopen the state without RocksDB's compactions. One that found damage would make the database
  // read-only, and end the replay at an arbitrary slot.
  const std::string dir = std::exchange(state_, nullptr)->dir;
  ASSIGN_OR_RETURN(state_, datadir::RocksdbStateStore::OpenForSalvage(dir));
  return absl::OkStatus();
}

absl::StatusOr<std::string> Survivor::Replay(const Selection& selection, Slot truncated_through) {
  kv::StateMachine& machine = *state_->machine;
  absl::Status damage;
  if (machine.applied() < truncated_through) {
    damage =
        absl::DataLossError(absl::StrCat("the log starts after slot ", truncated_through.value()));
  }
  report_.chosen = report_.last = {machine.applied(), machine.View()->revision()};
  size_t count = 0;
  for (const paxos::ChosenValue& value : selection.values) {
    if (options_.stop_requested())
      return absl::CancelledError("stop requested during the recovery");
    if (damage.ok()) damage = ApplyValue(value, machine);
    if (absl::IsDataLoss(damage)) break;  // A later write must not survive without an earlier one.
    RETURN_IF_ERROR(damage);
    report_.last = {value.slot, machine.View()->revision()};
    if (++count <= selection.chosen_count) {
      report_.chosen = report_.last;
      continue;
    }
    report_.accepted_commands += value.value.Commands().size();
    if (value.value.kind() == paxos::Value::Kind::kConfiguration) {
      ++report_.skipped_membership_changes;
    }
  }
  report_.gap = damage.ok() ? selection.gap : Gap::kDamagedState;
  report_.dropped_slots = selection.dropped_count + selection.values.size() - count;
  const std::shared_ptr<const kv::ReadView> view = machine.View();
  report_.auth_enabled = view->auth().enabled();
  if (view->alarms().HasDiverged(report_.self.id)) {
    // The new cluster has no alarms, so nothing would show later that its data may be wrong.
    const std::string problem = "this member has a CORRUPT alarm, so its data may be wrong";
    if (!options_.skip_damaged_values) {
      return absl::FailedPreconditionError(
          problem + "; use another member, or --skip-damaged-values to accept that");
    }
    report_.problems.push_back(problem);
  }
  if (damage.ok()) return std::string();
  const Slot end = selection.values.empty() ? truncated_through : selection.values.back().slot;
  return absl::StrCat("cannot replay slots ", report_.last.slot.next().value(), " through ",
                      end.value(), ", which hold all writes after revision ", report_.last.revision,
                      " (", absl::StrReplaceAll(damage.message(), {{work_dir_->path() + "/", ""}}),
                      ")");
}

absl::Status Survivor::WriteSnapshot(
    absl::FunctionRef<absl::Status(absl::string_view)> write) const {
  const std::shared_ptr<const kv::ReadView> view = state_->machine->View();
  etcd_snapshot::BackupBuilder builder(etcd_snapshot::SortedRecords::Options{work_dir_->path()},
                                       view.get());
  RETURN_IF_ERROR(Explain(AddContents(builder)));  // Fails on damage that must not be skipped.
  ASSIGN_OR_RETURN(const auto stream,
                   builder.Finish(report_.revision, etcd_snapshot::DamagedValues::kSkip,
                                  options_.stop_requested));
  if (stream->skipped_keys() != report_.skipped) {
    return Explain(absl::DataLossError(
        "the set of damaged values changed during the recovery; copy the data directory to another "
        "disk and recover the copy"));
  }
  while (true) {
    const absl::StatusOr<std::string> chunk = stream->Next();
    if (!chunk.ok() || chunk->empty()) return chunk.status();
    RETURN_IF_ERROR(write(*chunk));
  }
}

}  // namespace synod::recovery
