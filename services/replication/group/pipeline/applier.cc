#include "services/replication/group/pipeline/applier.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::group {
namespace {

// At high write rates, the durable slot is checked this often between two flushes. With only the
// periodic check, the log would outgrow its recycled segments, and new ones must be zero-filled.
constexpr size_t kDurableChecksPerFlush = 16;

size_t SizeInBytes(const paxos::ChosenValue& chosen) {
  return sizeof chosen + chosen.value.bytes().size();
}

bool HasCompaction(const paxos::ChosenValue& chosen) {
  return std::ranges::any_of(chosen.value.Commands(), kv::MayDiscardHistory,
                             &paxos::CommandView::payload);
}

void CountChanges(const std::vector<kv::Result>& results, GroupMetrics& metrics) {
  int64_t puts = 0;
  int64_t deletes = 0;
  for (const kv::Result& result : results) {
    if (result.is_duplicate) continue;
    puts += result.put_count;
    deletes += result.delete_count;
    if (result.error != kv::Error::kNone) continue;
    if (std::holds_alternative<kv::LeaseGrantResponse>(result.response)) {
      metrics.leases_granted.Increment();
    } else if (const auto* revocation = std::get_if<kv::LeaseRevokeResponse>(&result.response)) {
      deletes += revocation->keys;
      if (!revocation->more) metrics.leases_revoked.Increment();
    }
  }
  metrics.keys_put.Increment(static_cast<double>(puts));
  metrics.keys_deleted.Increment(static_cast<double>(deletes));
}

}  // namespace

Applier::Applier(Options options, const Deps& deps, paxos::ConfigurationHistory configurations,
                 WorkerFactory& workers)
    : options_(options),
      deps_(deps),
      worker_(workers.New(WorkerKind::kApply)),
      flush_worker_(workers.New(WorkerKind::kFlush)),
      mailbox_(worker_.get()),
      stall_meter_(deps.clock),
      applied_(deps.state->Get()->machine->applied().value()),
      configurations_(std::move(configurations)),
      durable_slot_(applied()),
      flush_requested_slot_(applied()) {}

void Applier::Start() {
  worker_->Start([this] { return RunOnce(); });
  flush_worker_->Start([this] { return Flush(); });
}

void Applier::Stop() {
  worker_->Stop();
  flush_worker_->Stop();
}

void Applier::Post(std::vector<paxos::ChosenValue> chosen) {
  mailbox_.PostAll(std::move(chosen), SizeInBytes);
}

absl::Duration Applier::RunOnce() {
  for (paxos::ChosenValue& chosen : mailbox_.Take()) queued_slots_.push_back(std::move(chosen));
  if (!queued_slots_.empty()) stall_meter_.Begin();
  absl::MutexLock lock(&mutex_);
  if (paused_ || failed_) return absl::InfiniteDuration();
  if (!queued_slots_.empty()) Apply(TakeBatch());
  const MonotonicTime now = deps_.clock->Monotonic();
  if (!failed_ && now >= next_durable_check_time_) CheckDurableSlot(now);
  RunDueSweeps(now);
  if (failed_) return absl::InfiniteDuration();
  if (!queued_slots_.empty()) return absl::ZeroDuration();
  stall_meter_.End();
  return std::max(std::min(next_durable_check_time_, sweep_pacer_.next_step_time()) - now,
                  absl::ZeroDuration());
}

// A compaction starts a new batch, so that earlier results get a view that has their history.
std::vector<paxos::ChosenValue> Applier::TakeBatch() {
  std::vector<paxos::ChosenValue> batch;
  size_t bytes = 0;
  do {
    bytes += SizeInBytes(queued_slots_.front());
    batch.push_back(std::move(queued_slots_.front()));
    queued_slots_.pop_front();
  } while (!queued_slots_.empty() && batch.size() < options_.max_batch_slots &&
           bytes < options_.max_batch_bytes && !HasCompaction(queued_slots_.front()));
  return batch;
}

void Applier::Apply(const std::vector<paxos::ChosenValue>& slots) {
  const MonotonicTime start = deps_.clock->Monotonic();
  const State& state = *deps_.state->Get();  // It is replaced only under `mutex_`.
  kv::StateMachine& machine = *state.machine;
  Results results;
  const Batch batch = Unpack(slots, machine, results);
  const std::vector<paxos::CommandId>& command_ids = batch.command_ids;

  // Run the commands, and keep only the responses for which a client of this node waits. Commands
  // that are replayed after a restart have no such client.
  const std::vector<bool> has_waiter = deps_.pending->ArePending(command_ids);
  std::vector<size_t> reserved_bytes(command_ids.size());
  auto command_results = machine.Apply(batch.slots, [&](size_t i, size_t result_bytes) {
    if (!has_waiter[i] || !deps_.pending->ReserveMemory(result_bytes)) return false;
    reserved_bytes[i] = result_bytes;
    return true;
  });
  if (!command_results.ok()) return Fail("applying chosen commands", command_results.status());
  SYNOD_CHECK(command_results->size() == command_ids.size())
      << command_results->size() << " results for " << command_ids.size() << " commands";
  SYNOD_CHECK(machine.applied() >= slots.back().slot) << "slot " << slots.back().slot.value();
  deps_.host->OnResults(*command_results);
  CountChanges(*command_results, *deps_.metrics);

  // Hand the results to the waiting clients.
  results.completed.reserve(results.completed.size() +
                            static_cast<size_t>(std::ranges::count(has_waiter, true)));
  for (size_t i = 0; i < command_ids.size(); ++i) {
    remote_commands_ += command_ids[i].origin != options_.self;
    if (!has_waiter[i]) continue;
    kv::Result& result = (*command_results)[i];
    result.remote_commands = remote_commands_;
    if (result.has_deferred_reads) result.view = deps_.state->View();
    results.completed.push_back({command_ids[i].sequence, std::move(result), reserved_bytes[i]});
  }
  mailbox_.MarkDone(batch.bytes);
  CountUnflushedBytes(batch.bytes, start);
  state.engine->OnLogApplied(batch.bytes);
  if (!batch.configurations.empty()) deps_.host->OnConfigurationChanged(configurations_);
  deps_.timeline->OnApplied(slots.front().slot, slots.back().slot, start, deps_.clock->Monotonic());
  Publish(machine.applied(), std::move(results));

  deps_.metrics->commands_applied.Increment(static_cast<double>(command_ids.size()));
  deps_.metrics->apply_batch_commands.Observe(static_cast<double>(command_ids.size()));
  deps_.metrics->apply_seconds.Observe(absl::ToDoubleSeconds(deps_.clock->Monotonic() - start));
}

Applier::Batch Applier::Unpack(const std::vector<paxos::ChosenValue>& slots,
                               const kv::StateMachine& machine, Results& results) {
  const Slot last_applied = machine.applied();
  Batch batch;
  batch.slots.reserve(slots.size());
  for (const paxos::ChosenValue& chosen : slots) {
    batch.bytes += SizeInBytes(chosen);
    kv::SlotCommands& commands = batch.slots.emplace_back(kv::SlotCommands{chosen.slot, {}});
    if (chosen.slot <= last_applied) continue;  // Already covered by an installed snapshot.
    // Store the configuration history if it has changed, or if a new state does not have it yet.
    const bool has_changed = UpdateConfigurations(chosen, results);
    if (has_changed || (machine.configurations().empty() && batch.configurations.empty())) {
      commands.configurations = batch.configurations.emplace_back(configurations_.Encode());
    }
    if (chosen.value.kind() == paxos::Value::Kind::kConfiguration) continue;
    for (const paxos::CommandView& command : chosen.value.Commands()) {
      commands.commands.push_back(command.payload);
      batch.command_ids.push_back(command.id);
    }
  }
  return batch;
}

void Applier::CountUnflushedBytes(size_t bytes, MonotonicTime now) {
  // Check the durable slot whenever the applied bytes cross a multiple of this interval.
  const size_t interval = options_.flush_threshold_bytes / kDurableChecksPerFlush + 1;
  if (bytes_since_flush_ % interval + bytes >= interval) next_durable_check_time_ = now;
  bytes_since_flush_ += bytes;
}

bool Applier::UpdateConfigurations(const paxos::ChosenValue& chosen, Results& results) {
  const size_t history_size_before = configurations_.size();
  const bool took_effect = configurations_.Choose(chosen.slot, chosen.value, options_.window);
  if (chosen.value.kind() == paxos::Value::Kind::kConfiguration) {
    const paxos::CommandId id = chosen.value.configuration().id;
    if (id.origin == options_.self && took_effect) {
      results.completed.push_back({id.sequence, {}});
    } else if (id.origin == options_.self) {
      results.superseded_sequences.push_back(id.sequence);
    }
  }
  return took_effect || configurations_.size() != history_size_before;
}

// Advances the applied slot before notifying any waiter.
void Applier::Publish(Slot applied, Results results) {
  applied_.store(applied.value(), std::memory_order_release);
  deps_.host->OnApplied();
  deps_.pending->Resolve(std::move(results.completed));
  deps_.pending->Fail(results.superseded_sequences, Failure::kSuperseded);
  deps_.reads->OnApplied(applied);
}

Slot Applier::Pause() {
  absl::MutexLock lock(&mutex_);
  paused_ = true;
  return applied();
}

void Applier::Resume() {
  {
    absl::MutexLock lock(&mutex_);
    paused_ = false;
  }
  worker_->Wake();
}

absl::Status Applier::Replace(std::shared_ptr<State> state) {
  const Slot installed_slot = state->machine->applied();
  ASSIGN_OR_RETURN(auto configurations,
                   paxos::ConfigurationHistory::Parse(state->machine->configurations()));
  {
    absl::MutexLock lock(&mutex_);
    SYNOD_CHECK(paused_) << "the applier must be paused before its state is replaced";
    configurations_ = std::move(configurations);
    deps_.state->Replace(std::move(state));
    durable_slot_ = installed_slot;
    flush_requested_slot_ = installed_slot;
    bytes_since_flush_ = 0;
    deps_.host->OnConfigurationChanged(configurations_);
    Publish(installed_slot, {});
    deps_.inbox->PostDurableSlot(installed_slot);
  }
  Resume();
  return absl::OkStatus();
}

absl::StatusOr<Slot> Applier::Checkpoint(const std::string& dir) {
  const std::shared_ptr<State> state = deps_.state->Get();
  state->engine->CorrectTables();  // The files of a checkpoint are sent as they are.
  RETURN_IF_ERROR(state->engine->VerifyMetadata());
  // Flush first, so that most of the work is done without holding the mutex.
  RETURN_IF_ERROR(state->engine->Flush());
  absl::MutexLock lock(&mutex_);
  RETURN_IF_ERROR(state->engine->Checkpoint(dir));
  return state->machine->applied();
}

absl::Status Applier::RunBetweenBatches(absl::FunctionRef<absl::Status(kv::StateMachine&)> task) {
  absl::MutexLock lock(&mutex_);
  return task(*deps_.state->Get()->machine);
}

absl::Status Applier::SweepNow() {
  absl::MutexLock lock(&mutex_);
  if (!failed_) Sweep();
  return failed_ ? absl::InternalError("the state machine has failed") : absl::OkStatus();
}

void Applier::RunDueSweeps(MonotonicTime now) {
  while (!failed_ && sweep_pacer_.IsStepDue(now)) {
    const MonotonicTime start = deps_.clock->Monotonic();
    const bool has_more = Sweep();
    sweep_pacer_.OnStep(deps_.clock->Monotonic() - start, has_more);
  }
}

bool Applier::Sweep() {
  const absl::StatusOr<bool> has_more = deps_.state->Get()->machine->Sweep();
  if (!has_more.ok()) Fail("deleting obsolete records", has_more.status());
  return has_more.value_or(false);
}

void Applier::Fail(absl::string_view operation, const absl::Status& error) {
  SYNOD_CHECK(!failed_) << operation << " continued after a failure";
  failed_ = true;
  deps_.host->OnStateFailure(*deps_.state->Get(), operation, error);
}

void Applier::CheckDurableSlot(MonotonicTime now) {
  next_durable_check_time_ = now + options_.durable_check_interval;
  const std::shared_ptr<State> state = deps_.state->Get();
  const auto durable_slot = state->machine->DurableAppliedSlot();
  if (!durable_slot.ok()) return Fail("reading the durable state", durable_slot.status());
  const Slot flush_through(flush_through_.exchange(0));
  // Report the slot even if it is unchanged when a flush is requested, because the driver does not
  // know which slot was durable at startup.
  if (*durable_slot != durable_slot_ || flush_through) {
    durable_slot_ = *durable_slot;
    deps_.inbox->PostDurableSlot(durable_slot_);
  }
  sweep_pacer_.Resume(now, options_.quota_bytes > 0 ? state->engine->SizeBytes() : 0);
  const Slot applied = state->machine->applied();
  SYNOD_CHECK(durable_slot_ <= applied) << "slot " << durable_slot_.value();
  const Slot flushed = std::max(durable_slot_, flush_requested_slot_);
  const bool is_flush_requested = flushed < flush_through && flush_through <= applied;
  if (is_flush_requested || applied - flushed >= options_.flush_threshold_slots ||
      bytes_since_flush_ >= options_.flush_threshold_bytes) {
    flush_requested_slot_ = applied;
    bytes_since_flush_ = 0;
    flush_due_.store(true);
    flush_worker_->Wake();
  }
}

absl::Duration Applier::Flush() {
  if (!flush_due_.exchange(false)) return absl::InfiniteDuration();
  const MonotonicTime start = deps_.clock->Monotonic();
  // A snapshot may replace the state during the flush. Hold a reference, so that a failure is
  // attributed to the state that was being flushed.
  const std::shared_ptr<State> state = deps_.state->Get();
  if (auto status = state->engine->FlushGradually(); !status.ok()) {
    deps_.host->OnStateFailure(*state, "flushing the state engine", status);
  } else {
    deps_.metrics->flush_seconds.Observe(absl::ToDoubleSeconds(deps_.clock->Monotonic() - start));
  }
  return absl::InfiniteDuration();
}

}  // namespace synod::group
