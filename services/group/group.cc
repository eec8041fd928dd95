#include "services/group/group.h"

#include <utility>
#include <variant>
#include <vector>

namespace synod::group {
namespace {

constexpr size_t kMaxPending = 64 << 10;
constexpr size_t kMaxReads = 64 << 10;

}  // namespace

Group::Group(const Options& options, const Surroundings& around,
             std::unique_ptr<paxos::Replica> core, Recovered recovered)
    : around_(around),
      is_decodable_(options.is_decodable),
      pending_(options.self, options.first_sequence, kMaxPending, &answers_),
      answers_(*around.workers, options.answer_workers),
      reads_(kMaxReads, around.state->Get()->machine->applied(), &answers_),
      duties_(around.clock, around.workers->New(Task::kLead)),
      drive_(around.workers->New(Task::kDrive)),
      inbox_(InboxLimits(), drive_.get()),
      applier_(
          options.applier,
          {around.state, &pending_, &reads_, &inbox_, around.host, around.metrics, around.clock},
          std::move(recovered.configurations), *around.workers),
      teacher_(options.driver.group, options.self,
               {around.log, &applier_, around.host, around.metrics, around.lines},
               around.workers->New(Task::kTeach)),
      driver_(options.driver,
              {&inbox_, &pending_, &reads_, &duties_, around.log_writer, this, &applier_,
               around.host, around.metrics, around.lines, around.clock},
              std::move(core), recovered.truncated_through) {}

Group::~Group() {
  StopWork();
}

void Group::Start() {
  answers_.Start();
  applier_.Start();
  teacher_.Start();
  duties_.Start();
  drive_->Start([this] { return driver_.Turn(); });
}

void Group::Stop() {
  StopWork();
  Refuse();
  answers_.Stop();
}

void Group::StopWork() {
  drive_->Stop();
  duties_.Stop();
  teacher_.Stop();
  applier_.Stop();
}

void Group::Refuse() {
  refusing_.store(true);
  pending_.FailAll(Failure::kStopped);
  reads_.FailAll(Failure::kStopped);
  duties_.Refuse();
}

std::optional<paxos::CommandId> Group::Propose(paxos::CommandKind kind, std::string payload,
                                               absl::Duration deadline, ProposeDone done) {
  around_.metrics->proposals.Increment();
  if (refusing_.load(std::memory_order_relaxed)) {
    done({Failure::kStopped, {}});
    return std::nullopt;
  }
  if (kind == paxos::CommandKind::kRequest && !is_decodable_(payload)) {
    done({Failure::kNone, {.error = kv::Error::kUndecodable, .response = {}}});
    return std::nullopt;
  }
  const auto id = pending_.Add(deadline, done, [&](paxos::CommandId command) {
    return inbox_.PostCommand({command, std::move(payload), kind});
  });
  if (!id) done({Failure::kOverloaded, {}});
  return id;
}

void Group::Receive(std::vector<paxos::Message> messages) {
  for (paxos::Message& message : messages) {
    auto* const forward = std::get_if<paxos::Forward>(&message.body);
    if (forward == nullptr) continue;
    const size_t dropped = std::erase_if(forward->commands, [this](const paxos::Command& command) {
      return command.kind == paxos::CommandKind::kRequest && !is_decodable_(command.payload);
    });
    if (dropped > 0) {
      around_.lines->Error("dropped forwarded commands that cannot be decoded")
          .With("peer", HexId(message.from))
          .With("commands", dropped);
    }
  }
  inbox_.PostMessages(std::move(messages));
}

void Group::AwaitReadable(absl::Duration deadline, ReadableDone done) {
  around_.metrics->reads.Increment();
  if (refusing_.load(std::memory_order_relaxed)) return done(Failure::kStopped);
  switch (reads_.Add(deadline, done)) {
    case ReadBatcher::Added::kFirst:
      drive_->Wake();
      return;
    case ReadBatcher::Added::kJoined:
      return;
    case ReadBatcher::Added::kFull:
      done(Failure::kOverloaded);
  }
}

void Group::OnDurable(LogWriter::Release release) {
  if (!release.messages.empty()) around_.host->Send(std::move(release.messages));
  teacher_.Post(std::move(release.learn_replies));
  if (release.token != 0) inbox_.PostPersisted(release.token);
}

void Group::UpdateMetrics() {
  GroupMetrics& metrics = *around_.metrics;
  metrics.pending_proposals.Set(static_cast<double>(pending_.size()));
  metrics.proposals_failed.Set(static_cast<double>(pending_.failed_total()));
  metrics.pending_reads.Set(static_cast<double>(reads_.size()));
  metrics.messages_dropped.Set(static_cast<double>(inbox_.messages_dropped_total()));
  metrics.apply_backlog_bytes.Set(static_cast<double>(applier_.backlog_bytes()));
  metrics.applied_slot.Set(static_cast<double>(applier_.applied().value()));
}

}  // namespace synod::group
