#include "tests/sim/checks/linearizer.h"

#include <algorithm>
#include <array>
#include <list>
#include <memory>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "tests/sim/checks/serialize_result.h"
#include "tests/support/model/reference_model.h"

namespace synod::sim {
namespace {

constexpr size_t kMaxOperations = 512;
using OperationSet = std::array<uint64_t, kMaxOperations / 64>;  // One bit per operation.
using State = std::shared_ptr<const kv::ReferenceModel>;

void ToggleBit(OperationSet& operation_set, size_t operation) {
  operation_set[operation / 64] ^= uint64_t{1} << operation % 64;
}

bool IsIncludedInSearch(const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
    return read->reply.outcome == Outcome::kOk && !read->request.serializable;
  }
  return std::get<WriteOperation>(operation.body).reply.outcome != Outcome::kRejected;
}

// Returns true if the operation received a response and must therefore appear in the linearization.
// A write without a response may be left out.
bool HasKnownOutcome(const Operation& operation) {
  const auto* write = std::get_if<WriteOperation>(&operation.body);
  return write == nullptr || write->reply.outcome == Outcome::kOk;
}

// Returns the revision in the operation's response.
kv::Revision RevisionOf(const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) return read->reply.revision;
  return std::get<WriteOperation>(operation.body).reply.result.revision;
}

// Returns the state after applying the operation to `state`, or null if the model's result differs
// from the recorded response. Also returns null if a write without a response changes nothing,
// since that is equivalent to omitting the write.
State TryApply(const State& state, const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
    if (state->revision() != read->reply.revision) return nullptr;
    const kv::ReadResult<kv::RangeResponse> expected = state->Range(read->request);
    if (expected.error_or(kv::Error::kNone) != read->reply.error) return nullptr;
    const bool matches = expected.error_or(kv::Error::kNone) != kv::Error::kNone ||
                         SerializeForComparison(expected.value_or({})) ==
                             SerializeForComparison(read->reply.response);
    return matches ? state : nullptr;
  }
  const auto& write = std::get<WriteOperation>(operation.body);
  if (HasKnownOutcome(operation)) {
    // A write advances the revision by at most one.
    const kv::Revision revision_delta = write.reply.result.revision - state->revision();
    if (revision_delta < 0 || revision_delta > 1) return nullptr;
  }
  auto next = std::make_shared<kv::ReferenceModel>(*state);
  const kv::Result result = next->Apply(write.request);
  const bool matches = HasKnownOutcome(operation) ? SerializeForComparison(result) ==
                                                        SerializeForComparison(write.reply.result)
                                                  : next->digest() != state->digest();
  return matches ? next : nullptr;
}

class Search {
 public:
  Search(std::vector<const Operation*> operations, uint64_t max_steps)
      : operations_(std::move(operations)), steps_left_(max_steps) {
    for (size_t i = 0; i < operations_.size(); ++i) {
      const Operation& operation = *operations_[i];
      events_.push_back({operation.send_time, i, true});
      if (!HasKnownOutcome(operation)) continue;
      events_.push_back({operation.completion_time, i, false});
      pending_revisions_.insert(RevisionOf(operation));
    }
    // A call and a response with the same timestamp are concurrent, so the call is placed first.
    events_.sort([](const Event& a, const Event& b) {
      return a.time != b.time ? a.time < b.time : a.is_call > b.is_call;
    });
    response_events_.resize(operations_.size(), events_.end());
    for (auto event = events_.begin(); event != events_.end(); ++event) {
      if (!event->is_call) response_events_[event->operation] = event;
    }
  }

  // Tries operations with a known outcome first. A write without a response could take effect at
  // many points in the order, so it is tried only when no other operation can be linearized next.
  SearchOutcome Run() {
    auto event = events_.begin();
    bool trying_known_outcomes = true;  // False in the second pass, for unknown outcomes.
    while (!pending_revisions_.empty()) {
      if (event != events_.end() && event->is_call) {
        if (HasKnownOutcome(*operations_[event->operation]) != trying_known_outcomes) {
          ++event;
          continue;
        }
        if (steps_left_-- == 0) return SearchOutcome::kStepLimitReached;
        const bool was_linearized = TryLinearize(event);
        event = was_linearized ? events_.begin() : std::next(event);
        trying_known_outcomes = trying_known_outcomes || was_linearized;
        continue;
      }
      // The scan has reached either the end of the list or the response of an operation that is not
      // linearized yet. Operations that were called after this point cannot be linearized next.
      if (std::exchange(trying_known_outcomes, false)) {
        event = events_.begin();
        continue;
      }
      if (path_.empty()) return SearchOutcome::kNotLinearizable;
      event = Backtrack();
      trying_known_outcomes = HasKnownOutcome(*operations_[event->operation]);
      ++event;
    }
    return SearchOutcome::kLinearizable;
  }

 private:
  struct Event {
    MonotonicTime time;
    size_t operation;
    bool is_call;
  };
  using EventIterator = std::list<Event>::iterator;

  // One step of the candidate order, with the data needed to undo it.
  struct Step {
    EventIterator call;
    EventIterator call_position;      // Backtrack() reinserts the call event before this element.
    EventIterator response_position;  // Likewise for the response event.
    State state;                      // State before the step.
  };

  // Returns true if an operation other than `candidate` is not linearized yet and returned a
  // revision below `revision`. Revisions never decrease, so that operation could not be linearized
  // after `candidate`.
  bool SkipsPendingRevision(kv::Revision revision, const Operation& candidate) const {
    auto lowest = pending_revisions_.begin();
    if (lowest != pending_revisions_.end() && HasKnownOutcome(candidate) &&
        *lowest == RevisionOf(candidate))
      ++lowest;
    return lowest != pending_revisions_.end() && *lowest < revision;
  }

  bool TryLinearize(EventIterator call) {
    const size_t index = call->operation;
    State next = TryApply(state_, *operations_[index]);
    if (next == nullptr || SkipsPendingRevision(next->revision(), *operations_[index]))
      return false;
    ToggleBit(linearized_operations_, index);
    if (!visited_.insert({linearized_operations_, next->digest()}).second) {
      ToggleBit(linearized_operations_, index);
      return false;
    }
    Step step{call, std::next(call), events_.end(), std::exchange(state_, std::move(next))};
    linearized_events_.splice(linearized_events_.end(), events_, call);
    if (const EventIterator response_event = response_events_[index];
        HasKnownOutcome(*operations_[index])) {
      step.response_position = std::next(response_event);
      linearized_events_.splice(linearized_events_.end(), events_, response_event);
      pending_revisions_.erase(pending_revisions_.find(RevisionOf(*operations_[index])));
    }
    path_.push_back(std::move(step));
    return true;
  }

  // Undoes the last step and returns its call event.
  EventIterator Backtrack() {
    Step step = std::move(path_.back());
    path_.pop_back();
    const size_t index = step.call->operation;
    if (HasKnownOutcome(*operations_[index])) {
      events_.splice(step.response_position, linearized_events_, response_events_[index]);
      pending_revisions_.insert(RevisionOf(*operations_[index]));
    }
    events_.splice(step.call_position, linearized_events_, step.call);
    ToggleBit(linearized_operations_, index);
    state_ = std::move(step.state);
    return step.call;
  }

  const std::vector<const Operation*> operations_;
  uint64_t steps_left_;
  std::list<Event> events_;  // Events that are not linearized yet, in time order.
  std::list<Event> linearized_events_;
  std::vector<EventIterator> response_events_;
  std::multiset<kv::Revision> pending_revisions_;  // Revisions of the responses in events_.
  State state_ = std::make_shared<kv::ReferenceModel>();
  OperationSet linearized_operations_{};
  std::set<std::pair<OperationSet, uint64_t>>
      visited_;  // Explored pairs of operation set and state digest.
  std::vector<Step> path_;
};

}  // namespace

SearchOutcome SearchLinearization(const History& history, const SearchLimits& limits) {
  std::vector<const Operation*> operations;
  for (const Operation& operation : history) {
    if (IsIncludedInSearch(operation)) operations.push_back(&operation);
  }
  if (operations.size() > std::min(limits.max_operations, kMaxOperations)) {
    return SearchOutcome::kHistoryTooLong;
  }
  return Search(std::move(operations), limits.max_steps).Run();
}

}  // namespace synod::sim
