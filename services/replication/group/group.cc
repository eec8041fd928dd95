#include "services/replication/group/group.h"

#include <functional>
#include <utility>
#include <variant>

namespace synod::group {
namespace {

constexpr size_t kMaxPendingProposals = 64 << 10;
constexpr size_t kMaxPendingReads = 64 << 10;

}  // namespace

Group::Group(const Options& options, const Deps& deps, std::unique_ptr<paxos::Replica> core,
             Recovered recovered)
    : deps_(deps),
      is_decodable_(options.is_decodable),
      timeline_(options.self),
      log_writer_({deps.log, deps.metrics, deps.logger, deps.clock},
                  deps.workers->New(WorkerKind::kLog),
                  {std::bind_front(&Group::OnDurable, this),
                   std::bind_front(&Host::OnLogFailure, deps.host)},
                  options.disk_full_retry_interval),
      pending_(options.self, options.first_sequence, kMaxPendingProposals, &completions_),
      completions_(*deps.workers, options.completion_worker_count),
      reads_(kMaxPendingReads, deps.state->Get()->machine->applied(), &completions_),
      leader_tasks_(deps.clock, deps.workers->New(WorkerKind::kLeaderTasks)),
      driver_worker_(deps.workers->New(WorkerKind::kDriver)),
      inbox_(InboxLimits(), driver_worker_.get()),
      applier_(options.applier,
               {deps.state, &pending_, &reads_, &inbox_, deps.host, deps.metrics, deps.clock,
                &timeline_},
               std::move(recovered.configurations), *deps.workers),
      catch_up_sender_(options.self, {deps.log, &applier_, deps.host, deps.metrics, deps.logger},
                       deps.workers->New(WorkerKind::kCatchUp)),
      driver_(options.driver,
              {&inbox_, &pending_, &reads_, &leader_tasks_, &log_writer_, &applier_, deps.host,
               deps.metrics, deps.logger, deps.clock, &timeline_},
              std::move(core), recovered.truncated_through) {}

Group::~Group() {
  StopWorkers();
}

void Group::Start() {
  log_writer_.Start();
  completions_.Start();
  applier_.Start();
  catch_up_sender_.Start();
  leader_tasks_.Start();
  driver_worker_->Start([this] { return driver_.RunOnce(); });
}

void Group::Stop() {
  StopWorkers();
  RejectRequests();
  completions_.Stop();
}

void Group::StopWorkers() {
  driver_worker_->Stop();
  leader_tasks_.Stop();
  catch_up_sender_.Stop();
  applier_.Stop();
  log_writer_.Stop();
}

void Group::RejectRequests() {
  rejecting_requests_.store(true);
  pending_.FailAll(Failure::kStopped);
  reads_.FailAll(Failure::kStopped);
  leader_tasks_.Shutdown();
}

std::optional<paxos::CommandId> Group::Propose(paxos::CommandKind kind, std::string payload,
                                               MonotonicTime deadline, ProposeCallback done,
                                               ProposeOptions options) {
  deps_.metrics->proposals.Increment();
  if (rejecting_requests_.load(std::memory_order_relaxed)) {
    done({Failure::kStopped, {}});
    return std::nullopt;
  }
  const paxos::CommandChecksum checksum(kind, payload);
  if (kind == paxos::CommandKind::kRequest && !is_decodable_(payload)) {
    done({Failure::kNone, {.error = kv::Error::kUndecodable, .response = {}}});
    return std::nullopt;
  }
  const auto post = [&](paxos::CommandId command) {
    return inbox_.PostCommand({command, std::move(payload), kind, checksum.WithId(command)});
  };
  const auto id = pending_.Add(deadline, done, post, std::move(options));
  if (!id) done({Failure::kOverloaded, {}});
  return id;
}

void Group::ReportDamagedCommand(NodeId sender) {
  deps_.metrics->damaged_commands.Increment();
  deps_.logger
      ->Error("dropped a command with a checksum mismatch; check the memory of both members")
      .With("peer", sender);
}

void Group::Receive(std::vector<paxos::Message> messages) {
  std::erase_if(messages, [this](const paxos::Message& message) {
    if (paxos::HasIntactValues(message)) return false;
    ReportDamagedCommand(message.from);
    return true;
  });
  for (paxos::Message& message : messages) {
    auto* const forward = std::get_if<paxos::Forward>(&message.body);
    if (forward == nullptr) continue;
    std::erase_if(forward->commands, [&](const paxos::Command& command) {
      if (paxos::IsIntact(command)) return false;
      ReportDamagedCommand(message.from);
      return true;
    });
    const size_t dropped_count =
        std::erase_if(forward->commands, [this](const paxos::Command& command) {
          return command.kind == paxos::CommandKind::kRequest && !is_decodable_(command.payload);
        });
    if (dropped_count > 0) {
      deps_.logger->Error("dropped forwarded commands that cannot be decoded")
          .With("peer", message.from)
          .With("commands", dropped_count);
    }
  }
  inbox_.PostMessages(std::move(messages));
}

uint64_t Group::AwaitReadable(MonotonicTime deadline, ReadCallback done,
                              ReadBatcher::Dispatch dispatch) {
  deps_.metrics->reads.Increment();
  if (rejecting_requests_.load(std::memory_order_relaxed)) {
    done(Failure::kStopped);
    return 0;
  }
  uint64_t round = 0;
  switch (reads_.Add(deadline, done, &round, dispatch)) {
    case ReadBatcher::AddResult::kNeedsNewRound:
      driver_worker_->Wake();
      break;
    case ReadBatcher::AddResult::kJoined:
      break;
    case ReadBatcher::AddResult::kFull:
      done(Failure::kOverloaded);
  }
  return round;
}

void Group::RepairLog(Slot discard_through) {
  log_writer_.RequestRepair();
  applier_.RequestFlushThrough(discard_through);
  driver_.RequestTruncation(discard_through);
}

void Group::OnDurable(LogWriter::DeferredWork work) {
  if (!work.messages.empty()) deps_.host->Send(std::move(work.messages));
  catch_up_sender_.Post(std::move(work.learn_replies));
  if (work.token != 0) inbox_.PostPersisted(work.token);
}

void Group::UpdateMetrics() {
  GroupMetrics& metrics = *deps_.metrics;
  metrics.pending_proposals.Set(static_cast<double>(pending_.size()));
  metrics.proposals_failed.Set(static_cast<double>(pending_.failed_total()));
  metrics.pending_reads.Set(static_cast<double>(reads_.size()));
  metrics.messages_dropped.Set(static_cast<double>(inbox_.messages_dropped_total()));
  metrics.apply_backlog_bytes.Set(static_cast<double>(applier_.backlog_bytes()));
  const auto applied = static_cast<double>(applier_.applied().value());
  metrics.chosen_slot.Set(applied);  // The driver raises this counter only once per tick.
  metrics.applied_slot.Set(applied);
}

}  // namespace synod::group
