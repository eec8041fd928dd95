#include "tests/sim/checks/witness.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "services/kv/command/command.h"
#include "tests/sim/checks/kv_model.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// A position in the linearization order. The nth command in the log has position 2n, and reads
// between it and the next command have position 2n + 1. Reads before the first command have
// position 1.
using Position = uint64_t;

constexpr Position kNoPosition = 0;

struct Compaction {
  Position position = kNoPosition;
  kv::Revision floor = 0;  // Revisions below this are unreadable from `position` on.
};

struct Placed {
  const Operation* operation = nullptr;
  Position low = kNoPosition;  // Range of positions at which the response is valid.
  Position high = kNoPosition;
};

bool IsTooOld(const WriteOperation& write) {
  return write.reply.outcome == Outcome::kOk &&
         write.reply.result.error == kv::Error::kRequestIdTooOld;
}

class Witness {
 public:
  Witness(const History& history, const kv::DedupLimits& dedup)
      : history_(history), model_(dedup) {}

  std::string Check(const std::vector<paxos::Value>& log) {
    Index();
    Replay(log);
    for (const Operation& operation : history_) {
      if (std::holds_alternative<ReadOperation>(operation.body)) {
        PlaceRead(operation);
      } else {
        CheckWriteOutcome(operation);
      }
    }
    CheckMinRevisions();
    if (violation_.empty()) CheckRealTime();
    return violation_;
  }

 private:
  void ReportViolation(const Operation& operation, const std::string& description) {
    if (!violation_.empty()) return;
    violation_ = Concat(description, " (client ", operation.client, " at node ", operation.node,
                        ", sent at ", absl::FormatDuration(operation.sent), ", completed at ",
                        absl::FormatDuration(operation.completed), ")");
  }

  void Index() {
    for (const Operation& operation : history_) {
      const auto* write = std::get_if<WriteOperation>(&operation.body);
      if (write == nullptr) continue;
      if (write->command.origin) writes_[write->command] = &operation;
      for (const paxos::CommandId& repeat : write->retries) writes_[repeat] = &operation;
    }
  }

  // Every command must be a write from the history or a lease command. The observer checks
  // validity.
  void Replay(const std::vector<paxos::Value>& log) {
    first_position_[model_.revision()] = 1;
    Position position = 0;
    for (const paxos::Value& value : log) {
      if (value.kind() == paxos::Value::Kind::kConfiguration) continue;
      for (const paxos::CommandView& command : value.Commands()) {
        position += 2;
        const auto found = writes_.find(command.id);
        if (found != writes_.end()) {
          ReplayWrite(*found->second, position);
        } else if (!ReplayLeaseCommand(command.payload, position)) {
          violation_ = "W1: the log holds a command that no client sent";
          return;
        }
      }
    }
    last_position_ = position + 1;
  }

  // Replays a lease command proposed by a leader. Returns false for any other command.
  bool ReplayLeaseCommand(absl::string_view payload, Position position) {
    const auto command = kv::DecodeCommand(payload);
    const bool is_lease_command =
        command.ok() && (std::holds_alternative<kv::LeaseRevokeRequest>(command->request) ||
                         std::holds_alternative<kv::LeaseCheckpointRequest>(command->request));
    if (!is_lease_command) return false;
    first_position_.emplace(model_.Apply(command->request, command->header).revision, position + 1);
    return true;
  }

  void ReplayWrite(const Operation& operation, Position position) {
    const auto& write = std::get<WriteOperation>(operation.body);
    const kv::Revision floor = model_.compact_revision();
    const kv::Result result = model_.Apply(write.request, {.request_id = write.request_id});
    if (result.repeated) return;
    if (result.error == kv::Error::kRequestIdTooOld) {
      too_old_.insert(&operation);
      return;
    }
    if (model_.compact_revision() != floor)
      compactions_.push_back({position, model_.compact_revision()});
    first_position_.emplace(result.revision, position + 1);
    if (!seen_.insert({write.command, position}).second)
      ReportViolation(operation, "W1: a write was applied twice");
    if (write.reply.outcome == Outcome::kRejected)
      ReportViolation(operation, "W1: a rejected write was applied");
    if (write.reply.outcome == Outcome::kOk && !IsTooOld(write) &&
        SerializeForComparison(result) != SerializeForComparison(write.reply.result)) {
      ReportViolation(operation,
                      Concat("W2: a write's result differs from the model's; revision ",
                             write.reply.result.revision, " instead of ", result.revision));
    }
    placed_.push_back({&operation, position, position});
  }

  void CheckWriteOutcome(const Operation& operation) {
    const auto& write = std::get<WriteOperation>(operation.body);
    if (IsTooOld(write)) {
      if (!too_old_.contains(&operation))
        ReportViolation(operation, "W2: a valid request ID is rejected");
    } else if (write.reply.outcome == Outcome::kOk && !seen_.contains(write.command)) {
      ReportViolation(operation, "W1: an acknowledged write is not in the log");
    }
  }

  void PlaceRead(const Operation& operation) {
    const auto& read = std::get<ReadOperation>(operation.body);
    if (read.reply.outcome != Outcome::kOk) return;
    const auto first = first_position_.find(read.reply.revision);
    if (first == first_position_.end()) {
      ReportViolation(operation, Concat("W2: a read returned revision ", read.reply.revision,
                                        ", which never existed"));
      return;
    }
    const kv::Revision at = read.request.revision > 0 ? read.request.revision : read.reply.revision;
    const bool rejected = read.reply.error != kv::Error::kNone;
    if (!rejected && SerializeForComparison(model_.Range(read.request, at)) !=
                         SerializeForComparison(read.reply.response)) {
      ReportViolation(operation,
                      Concat("W2: a read's result differs from the model's at revision ", at));
    }
    const auto next = std::next(first);
    Placed placed{&operation, first->second,
                  next == first_position_.end() ? last_position_ : next->second - 2};
    if (!FitsCompactions(read.reply, at, placed)) {
      ReportViolation(operation,
                      Concat("W2: a read of revision ", at, " at revision ", read.reply.revision,
                             rejected ? " was rejected" : " succeeded",
                             ", which is inconsistent with the compactions"));
    }
    if (!read.request.serializable) placed_.push_back(placed);
  }

  // Narrows `placed` to the positions consistent with the compaction that made `at` unreadable.
  // Returns false if none remain.
  bool FitsCompactions(const ReadReply& reply, kv::Revision at, Placed& placed) const {
    if (reply.error == kv::Error::kFutureRevision) return at > reply.revision;
    if (at > reply.revision) return false;
    const auto compaction =
        std::find_if(compactions_.begin(), compactions_.end(),
                     [at](const Compaction& candidate) { return candidate.floor > at; });
    const Position compacted_at =
        compaction == compactions_.end() ? last_position_ + 1 : compaction->position;
    if (reply.error == kv::Error::kNone) {
      placed.high = std::min(placed.high, compacted_at - 1);
    } else {
      placed.low = std::max(placed.low, compacted_at + 1);
    }
    return placed.low <= placed.high;
  }

  // A client has at most one outstanding operation, so its operations appear in order.
  void CheckMinRevisions() {
    std::map<int, kv::Revision> seen;
    for (const Operation& operation : history_) {
      kv::Revision& newest = seen[operation.client];
      kv::Revision observed = 0;
      if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
        if (read->reply.outcome != Outcome::kOk) continue;
        observed = read->reply.revision;
        if (read->min_revision > 0 && observed < newest) {
          ReportViolation(operation,
                          Concat("W6: a read regressed from revision ", newest, " to ", observed));
        }
      } else if (const auto& write = std::get<WriteOperation>(operation.body);
                 write.reply.outcome == Outcome::kOk) {
        observed = write.reply.result.revision;
      }
      newest = std::max(newest, observed);
    }
  }

  // Assigns positions greedily in send order. Each operation takes its earliest valid position that
  // does not precede any operation completed before it was sent. If the greedy assignment fails, no
  // valid assignment exists.
  void CheckRealTime() {
    std::stable_sort(placed_.begin(), placed_.end(), [](const Placed& a, const Placed& b) {
      return a.operation->sent < b.operation->sent;
    });
    std::multimap<absl::Duration, Position> responses;  // Responses not yet included in `floor`.
    Position floor = 0;
    for (const Placed& placed : placed_) {
      while (!responses.empty() && responses.begin()->first < placed.operation->sent) {
        floor = std::max(floor, responses.begin()->second);
        responses.erase(responses.begin());
      }
      const Position position = std::max(placed.low, floor);
      // A write needs its own position, strictly after the floor.
      const bool is_write = placed.low % 2 == 0;
      if (position > placed.high || (is_write && floor >= placed.low)) {
        ReportViolation(
            *placed.operation,
            Concat("W3: a ", is_write ? "write" : "read",
                   " is ordered before an operation that completed before it was sent"));
        return;
      }
      responses.emplace(placed.operation->completed, position);
    }
  }

  const History& history_;
  KvModel model_;
  std::string violation_;
  std::map<paxos::CommandId, const Operation*> writes_;
  std::map<paxos::CommandId, Position> seen_;
  std::set<const Operation*> too_old_;  // Writes with an attempt that the model rejected.
  // First position at which each revision is visible.
  std::map<kv::Revision, Position> first_position_;
  std::vector<Compaction> compactions_;  // Sorted by both position and floor.
  Position last_position_ = 1;
  std::vector<Placed> placed_;
};

}  // namespace

std::string CheckHistory(const std::vector<paxos::Value>& chosen_log, const History& history,
                         const kv::DedupLimits& dedup) {
  return Witness(history, dedup).Check(chosen_log);
}

}  // namespace synod::sim
