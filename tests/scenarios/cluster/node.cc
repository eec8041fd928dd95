#include "tests/scenarios/cluster/node.h"

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "services/replication/group/recovery.h"
#include "tests/scenarios/cluster/format.h"

namespace synod::scenarios {
namespace {

// Maximum number of values per Learned message. The limit is deliberately low, so that a lagging
// node needs several messages to catch up.
constexpr size_t kMaxValuesPerLearnedMessage = 2;

std::string FormatFailure(group::Failure failure) {
  switch (failure) {
    case group::Failure::kNoLeader:
      return "no leader";
    case group::Failure::kSuperseded:
      return "superseded";
    case group::Failure::kTimeoutLeaderFailed:
      return "leader changed, outcome unknown";
    default:
      return absl::StrCat("failure ", static_cast<int>(failure));
  }
}

}  // namespace

storage::AcceptorLogOptions LogOptionsOf(NodeId node, uint64_t disk_generation) {
  storage::AcceptorLogOptions options;
  options.dir = kLogDir;
  options.cluster = kCluster;
  options.node = node;
  options.segment_bytes = 16 << 10;
  options.spare_segments = 0;
  options.new_incarnation = IncarnationOf(node, disk_generation);
  return options;
}

Node::Node(Options options, Deps deps) : options_(std::move(options)), deps_(deps) {
  LoseState();
}

Node::~Node() = default;

absl::Status Node::Start() {
  auto log = storage::AcceptorLog::Open(disk_.get(), LogOptionsOf(id(), disk_generation_));
  if (!log.ok()) {
    Report(Level::kChange, absl::StrCat("fails to start: ", log.status().message()));
    return log.status();
  }
  log_ = *std::move(log);
  if (options_.may_vote && disk_generation_ == 1 && boot_count_ == 0) {
    SYNOD_CHECK(log_->Append({paxos::MayVoteRecord{}}).ok());
    SYNOD_CHECK(log_->Sync().ok());
  }
  state_ = durable_state_;
  auto values = log_->ReadAbove(state_.slot);
  if (!values.ok()) return values.status();
  paxos::RecoveredState recovered = group::Recover(log_->State(), log_->incarnation(), state_.slot,
                                                   state_.configurations, *std::move(values));
  recovered.contacts = options_.contacts;
  if (options_.ignore_lost_votes) {
    recovered.lost_votes.clear();
    recovered.lost_through = paxos::Ballot();
  }
  if (boot_count_++ > 0) Report(Level::kChange, FormatRecoveredState(recovered));
  MakeGroup(std::move(recovered));
  workers_.Run();
  return absl::OkStatus();
}

void Node::Crash() {
  group_.reset();
  log_.reset();
  unapplied_values_.clear();
  workers_.Release(group::WorkerKind::kLog);
  paused_ = false;
  disk_->RestartProcess();
}

void Node::Wipe() {
  disk_ = std::make_unique<storage::FaultEnv>();
  ++disk_generation_;
  LoseState();
}

void Node::Restore(std::unique_ptr<storage::FaultEnv> disk, State state) {
  disk_ = std::move(disk);
  durable_state_ = std::move(state);
}

void Node::SetLogBlocked(bool blocked) {
  if (blocked) {
    workers_.Hold(group::WorkerKind::kLog);
  } else {
    workers_.Release(group::WorkerKind::kLog);
    workers_.Run();
  }
}

void Node::Step(paxos::Message message) {
  group_->Receive({std::move(message)});
  workers_.Run();
}

void Node::Propose(const std::string& payload, paxos::CommandKind kind) {
  const std::string description =
      kind == paxos::CommandKind::kRequest ? payload : "configuration change";
  const auto id =
      group_->Propose(kind, payload, MonotonicTime::InfiniteFuture(),
                      [this, description](const group::ProposeOutcome& outcome) {
                        if (outcome.failure == group::Failure::kNone) return;
                        Report(Level::kChange, absl::StrCat("reports failure of ", description,
                                                            ": ", FormatFailure(outcome.failure)));
                      });
  if (id) last_command_sequence_ = id->sequence;
  workers_.Run();
}

void Node::Read(uint64_t read_id) {
  group_->AwaitReadable(MonotonicTime::InfiniteFuture(), [this, read_id](group::Failure failure) {
    Report(Level::kChange,
           failure == group::Failure::kNone
               ? absl::StrCat("serves read ", read_id, ": ", FormatState())
               : absl::StrCat("reports failure of read ", read_id, ": ", FormatFailure(failure)));
  });
  workers_.Run();
}

void Node::TransferLeadership(NodeId to) {
  group_->TransferLeadership(to);
  workers_.Run();
}

void Node::OnPeerDown(NodeId peer) {
  group_->OnPeerDown(peer);
  workers_.Run();
}

void Node::TruncateLog() {
  Flush();
  group_->log_writer().TruncateDurably(state_.slot, [] {});
  workers_.Run();
}

std::string Node::FormatState() const {
  std::string text;
  for (const auto& [slot, value] : state_.values) {
    if (value.kind() != paxos::Value::Kind::kCommands) continue;
    absl::StrAppend(&text, text.empty() ? "" : ", ", FormatValue(value));
  }
  return text.empty() ? "no commands" : text;
}

void Node::Send(std::vector<paxos::Message> messages) {
  for (paxos::Message& message : messages) {
    if (auto* learned = std::get_if<paxos::Learned>(&message.body)) {
      if (learned->values.size() > kMaxValuesPerLearnedMessage)
        learned->values.resize(kMaxValuesPerLearnedMessage);
    }
    deps_.network.Send(std::move(message));
  }
}

// Simulates an entire snapshot transfer in one step. Flushes the state of the sending node,
// truncates the local log, replaces the local state and notifies the group.
void Node::FetchSnapshot(const paxos::SnapshotFetch& fetch) {
  const auto source = deps_.nodes.find(fetch.from);
  group::Applier& applier = group_->applier();
  const bool reachable = source != deps_.nodes.end() && !source->second->is_down() &&
                         !deps_.network.IsCut(fetch.from, id()) &&
                         !deps_.network.IsCut(id(), fetch.from);
  if (!reachable || source->second->state_.slot < fetch.min_slot ||
      source->second->state_.slot <= applier.Pause()) {
    applier.Resume();
    Report(Level::kChange, absl::StrCat("cannot fetch a snapshot from ", NodeName(fetch.from)));
    return group_->OnFetchDone({});
  }
  source->second->Flush();
  group_->log_writer().TruncateDurably(
      source->second->state_.slot,
      [this, from = fetch.from, state = source->second->state_] { InstallSnapshot(from, state); });
}

void Node::InstallSnapshot(NodeId from, State snapshot) {
  durable_state_ = state_ = std::move(snapshot);
  SYNOD_CHECK(group_->applier().Replace(NewState()).ok());
  Report(Level::kChange, absl::StrCat("installs a snapshot from ", NodeName(from), " through slot ",
                                      state_.slot.value(), ": ", FormatState()));
  group_->OnFetchDone({state_.slot, state_.configurations});
}

void Node::OnStateFailure(const group::State&, absl::string_view operation,
                          const absl::Status& error) {
  SYNOD_CHECK(false) << NodeName(id()) << " failed while " << operation << ": " << error;
}

void Node::Report(Level level, const std::string& text) {
  deps_.transcript.Add(level, absl::StrCat(NodeName(id()), " ", text));
}

}  // namespace synod::scenarios
