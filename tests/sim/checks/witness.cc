#include "tests/sim/checks/witness.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "services/store/kv/command/command.h"
#include "tests/sim/checks/serialize_result.h"
#include "tests/sim/world/format.h"
#include "tests/support/model/reference_model.h"

namespace synod::sim {
namespace {

// A position in the linearization order (see witness.h, which also lists the rules W1 to W6). The
// nth command in the log has position 2n. A read that falls between commands n and n + 1 has
// position 2n + 1. A read before the first command has position 1.
using Position = uint64_t;

constexpr Position kNoPosition = 0;

struct Compaction {
  Position position = kNoPosition;
  kv::Revision compact_revision = 0;  // Lower revisions are unreadable from `position` on.
};

struct PlacedOperation {
  const Operation* operation = nullptr;
  Position earliest = kNoPosition;  // Range of positions at which the response is valid.
  Position latest = kNoPosition;
};

bool IsRejectedAsTooOld(const WriteOperation& write) {
  return write.reply.outcome == Outcome::kOk &&
         write.reply.result.error == kv::Error::kRequestIdTooOld;
}

// The history does not record sessions and allowances, because each attempt has its own.
kv::CommandHeader HeaderOf(absl::string_view payload) {
  const auto command = kv::DecodeCommand(payload);
  return command.ok() ? command->header : kv::CommandHeader();
}

class WitnessChecker {
 public:
  WitnessChecker(const History& history, const kv::DedupLimits& dedup_limits)
      : history_(history), model_(dedup_limits) {}

  std::string Check(const std::vector<paxos::Value>& log) {
    IndexWrites();
    Replay(log);
    for (const Operation& operation : history_) {
      if (std::holds_alternative<ReadOperation>(operation.body)) {
        PlaceRead(operation);
      } else {
        CheckWriteOutcome(operation);
      }
    }
    CheckMinRevisions();
    if (violation_.empty()) CheckRealTimeOrder();
    return violation_;
  }

 private:
  void ReportViolation(const Operation& operation, const std::string& description) {
    if (!violation_.empty()) return;
    violating_operation_ = &operation;
    violation_ = Concat(description, " (client ", operation.client, " at node ", operation.node,
                        ", sent at ", absl::FormatDuration(operation.send_time.SinceOrigin()),
                        ", completed at ",
                        absl::FormatDuration(operation.completion_time.SinceOrigin()), ")");
  }

  void IndexWrites() {
    for (const Operation& operation : history_) {
      const auto* write = std::get_if<WriteOperation>(&operation.body);
      if (write == nullptr) continue;
      if (write->command.origin) writes_[write->command] = &operation;
      for (const paxos::CommandId& retry_id : write->retries) writes_[retry_id] = &operation;
    }
  }

  // Applies the log to the model. Every command must be either a client write from the history or
  // an internal command. A separate checker (observer.h) verifies that no command was modified.
  void Replay(const std::vector<paxos::Value>& log) {
    first_position_by_revision_[model_.revision()] = 1;
    Position position = 0;
    for (const paxos::Value& value : log) {
      if (value.kind() == paxos::Value::Kind::kConfiguration) continue;
      model_.BeginLogSlot();
      for (const paxos::CommandView& command : value.Commands()) {
        position += 2;
        const auto found = writes_.find(command.id);
        if (found != writes_.end()) {
          ReplayWrite(*found->second, HeaderOf(command.payload), position);
        } else if (!ReplayInternalCommand(command.payload, position)) {
          violation_ = "W1: the log holds a command that no client sent";
          return;
        }
      }
    }
    last_position_ = position + 1;
  }

  // Replays a leader's own command or a balancer's command to open a session. Returns false for
  // any other command.
  bool ReplayInternalCommand(absl::string_view payload, Position position) {
    const auto command = kv::DecodeCommand(payload);
    const bool is_internal =
        command.ok() && (std::holds_alternative<kv::LeaseRevokeRequest>(command->request) ||
                         std::holds_alternative<kv::LeaseCheckpointRequest>(command->request) ||
                         std::holds_alternative<kv::MarkTimeRequest>(command->request) ||
                         std::holds_alternative<kv::RaiseClusterVersionRequest>(command->request) ||
                         std::holds_alternative<kv::OpenSessionRequest>(command->request));
    if (!is_internal) return false;
    first_position_by_revision_.emplace(Apply(command->request, command->header, position).revision,
                                        position + 1);
    return true;
  }

  kv::Result Apply(const kv::Request& request, const kv::CommandHeader& header, Position position) {
    const kv::Revision previous_compact_revision = model_.compact_revision();
    kv::Result result = model_.Apply(request, header);
    if (model_.compact_revision() != previous_compact_revision)
      compactions_.push_back({position, model_.compact_revision()});
    return result;
  }

  void ReplayWrite(const Operation& operation, kv::CommandHeader header, Position position) {
    const auto& write = std::get<WriteOperation>(operation.body);
    header.request_id = write.request_id;
    const kv::Result result = Apply(write.request, header, position);
    if (result.error == kv::Error::kAllowanceExceeded) return;
    if (result.is_duplicate || result.error == kv::Error::kSessionNotFound) return;
    if (result.error == kv::Error::kRequestIdTooOld) {
      // In a session, only abandoned attempts are too old, so no client may see this error.
      if (!header.session) too_old_writes_.insert(&operation);
      return;
    }
    first_position_by_revision_.emplace(result.revision, position + 1);
    if (!applied_writes_.insert({write.command, position}).second) {
      // Report the cause instead of its symptom, the differing result of the first execution.
      if (violating_operation_ == &operation) violation_.clear();
      ReportViolation(operation, "W1: a write was applied twice");
    }
    if (write.reply.outcome == Outcome::kRejected)
      ReportViolation(operation, "W1: a rejected write was applied");
    if (write.reply.outcome == Outcome::kOk && !IsRejectedAsTooOld(write) &&
        SerializeForComparison(result) != SerializeForComparison(write.reply.result)) {
      ReportViolation(operation,
                      Concat("W2: a write's result differs from the model's; revision ",
                             write.reply.result.revision, " instead of ", result.revision));
    }
    placements_.push_back({&operation, position, position});
  }

  void CheckWriteOutcome(const Operation& operation) {
    const auto& write = std::get<WriteOperation>(operation.body);
    if (IsRejectedAsTooOld(write)) {
      if (!too_old_writes_.contains(&operation))
        ReportViolation(operation, "W2: a valid request ID was rejected as too old");
    } else if (write.reply.outcome == Outcome::kOk && !applied_writes_.contains(write.command)) {
      ReportViolation(operation, "W1: an acknowledged write is not in the log");
    }
  }

  void PlaceRead(const Operation& operation) {
    const auto& read = std::get<ReadOperation>(operation.body);
    if (read.reply.outcome != Outcome::kOk) return;
    const auto first = first_position_by_revision_.find(read.reply.revision);
    if (first == first_position_by_revision_.end()) {
      ReportViolation(operation, Concat("W2: a read returned revision ", read.reply.revision,
                                        ", which never existed"));
      return;
    }
    const kv::Revision read_revision =
        read.request.revision > 0 ? read.request.revision : read.reply.revision;
    const bool was_rejected = read.reply.error != kv::Error::kNone;
    if (!was_rejected && SerializeForComparison(model_.RangeAt(read.request, read_revision)) !=
                             SerializeForComparison(read.reply.response)) {
      ReportViolation(operation, Concat("W2: a read's result differs from the model's at revision ",
                                        read_revision));
    }
    const auto next = std::next(first);
    PlacedOperation placement{
        &operation, first->second,
        next == first_position_by_revision_.end() ? last_position_ : next->second - 2};
    if (!NarrowByCompactions(read.reply, read_revision, placement)) {
      ReportViolation(operation,
                      Concat("W2: a read of revision ", read_revision, " at store revision ",
                             read.reply.revision, was_rejected ? " was rejected" : " succeeded",
                             ", which is inconsistent with the compactions in the log"));
    }
    if (!read.request.serializable) placements_.push_back(placement);
  }

  // A successful read must precede the compaction that removed `read_revision`, and a rejected read
  // must follow that compaction. Narrows `placement` accordingly, and returns false if no valid
  // position remains.
  bool NarrowByCompactions(const ReadReply& reply, kv::Revision read_revision,
                           PlacedOperation& placement) const {
    if (reply.error == kv::Error::kFutureRevision) return read_revision > reply.revision;
    if (read_revision > reply.revision) return false;
    const auto compaction = std::find_if(compactions_.begin(), compactions_.end(),
                                         [read_revision](const Compaction& candidate) {
                                           return candidate.compact_revision > read_revision;
                                         });
    const Position compaction_position =
        compaction == compactions_.end() ? last_position_ + 1 : compaction->position;
    if (reply.error == kv::Error::kNone) {
      placement.latest = std::min(placement.latest, compaction_position - 1);
    } else {
      placement.earliest = std::max(placement.earliest, compaction_position + 1);
    }
    return placement.earliest <= placement.latest;
  }

  // A client has at most one outstanding operation, so the history lists each client's operations
  // in the order in which the client performed them.
  void CheckMinRevisions() {
    std::map<int, kv::Revision> max_revision_by_client;
    for (const Operation& operation : history_) {
      kv::Revision& max_revision = max_revision_by_client[operation.client];
      kv::Revision observed_revision = 0;
      if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
        if (read->reply.outcome != Outcome::kOk) continue;
        observed_revision = read->reply.revision;
        if (read->min_revision > 0 && observed_revision < max_revision) {
          ReportViolation(operation, Concat("W6: a read regressed from revision ", max_revision,
                                            " to ", observed_revision));
        }
      } else if (const auto& write = std::get<WriteOperation>(operation.body);
                 write.reply.outcome == Outcome::kOk) {
        observed_revision = write.reply.result.revision;
      }
      max_revision = std::max(max_revision, observed_revision);
    }
  }

  // Assigns positions greedily, in the order in which the operations were sent. If A completed
  // before B was sent, B must not be placed before A. Subject to that rule, each operation gets its
  // earliest valid position. If the greedy assignment fails, no valid assignment exists.
  void CheckRealTimeOrder() {
    std::stable_sort(placements_.begin(), placements_.end(),
                     [](const PlacedOperation& a, const PlacedOperation& b) {
                       return a.operation->send_time < b.operation->send_time;
                     });
    std::multimap<MonotonicTime, Position>
        positions_by_completion_time;  // Not yet reflected in `min_position`.
    Position min_position = 0;
    for (const PlacedOperation& placement : placements_) {
      while (!positions_by_completion_time.empty() &&
             positions_by_completion_time.begin()->first < placement.operation->send_time) {
        min_position = std::max(min_position, positions_by_completion_time.begin()->second);
        positions_by_completion_time.erase(positions_by_completion_time.begin());
      }
      const Position position = std::max(placement.earliest, min_position);
      // A write needs its own position, strictly after `min_position`.
      const bool is_write = placement.earliest % 2 == 0;
      if (position > placement.latest || (is_write && min_position >= placement.earliest)) {
        ReportViolation(*placement.operation,
                        Concat("W3: a ", is_write ? "write" : "read",
                               " is ordered before an earlier, already completed operation"));
        return;
      }
      positions_by_completion_time.emplace(placement.operation->completion_time, position);
    }
  }

  const History& history_;
  kv::ReferenceModel model_;
  std::string violation_;
  const Operation* violating_operation_ = nullptr;
  std::map<paxos::CommandId, const Operation*> writes_;
  std::map<paxos::CommandId, Position> applied_writes_;
  std::set<const Operation*> too_old_writes_;  // Writes that got kRequestIdTooOld at least once.
  // First position at which each revision is visible.
  std::map<kv::Revision, Position> first_position_by_revision_;
  std::vector<Compaction> compactions_;  // In log order, so revisions increase.
  Position last_position_ = 1;
  std::vector<PlacedOperation> placements_;
};

}  // namespace

std::string CheckHistory(const std::vector<paxos::Value>& chosen_log, const History& history,
                         const kv::DedupLimits& dedup_limits) {
  return WitnessChecker(history, dedup_limits).Check(chosen_log);
}

}  // namespace synod::sim
