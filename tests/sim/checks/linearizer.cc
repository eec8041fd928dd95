#include "tests/sim/checks/linearizer.h"

#include <algorithm>
#include <array>
#include <list>
#include <memory>
#include <set>
#include <utility>
#include <variant>
#include <vector>

#include "tests/sim/checks/kv_model.h"

namespace synod::sim {
namespace {

constexpr size_t kMaxOperations = 512;
using OperationSet = std::array<uint64_t, kMaxOperations / 64>;  // a bit per operation
using State = std::shared_ptr<const KvModel>;

void Flip(OperationSet& done, size_t operation) {
  done[operation / 64] ^= uint64_t{1} << operation % 64;
}

bool IsSearched(const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
    return read->reply.outcome == Outcome::kOk && !read->request.serializable;
  }
  return std::get<WriteOperation>(operation.body).reply.outcome != Outcome::kRejected;
}

// True when the answer must be explained: a write without one may as well not have happened.
bool HasKnownOutcome(const Operation& operation) {
  const auto* write = std::get_if<WriteOperation>(&operation.body);
  return write == nullptr || write->reply.outcome == Outcome::kOk;
}

// The revision that an answer names.
kv::Revision RevisionOf(const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) return read->reply.revision;
  return std::get<WriteOperation>(operation.body).reply.result.revision;
}

// The state after the operation; null when the model would not have answered like that, or when an
// operation without an answer changes nothing, which is as good as leaving it out.
State TryApply(const State& state, const Operation& operation) {
  if (const auto* read = std::get_if<ReadOperation>(&operation.body)) {
    if (state->revision() != read->reply.revision) return nullptr;
    const kv::Error error = state->CheckRevision(read->request.revision);
    if (error != read->reply.error) return nullptr;
    const kv::Revision at = read->request.revision > 0 ? read->request.revision : state->revision();
    const bool matches =
        error != kv::Error::kNone || SerializeForComparison(state->Range(read->request, at)) ==
                                         SerializeForComparison(read->reply.response);
    return matches ? state : nullptr;
  }
  const auto& write = std::get<WriteOperation>(operation.body);
  if (HasKnownOutcome(operation)) {
    // A write moves the revision by one or not at all.
    const kv::Revision ahead = write.reply.result.revision - state->revision();
    if (ahead < 0 || ahead > 1) return nullptr;
  }
  auto next = std::make_shared<KvModel>(*state);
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
      events_.push_back({operation.sent, i, true});
      if (!HasKnownOutcome(operation)) continue;
      events_.push_back({operation.completed, i, false});
      pending_revisions_.insert(RevisionOf(operation));
    }
    // What is sent at the instant of another's answer was not sent behind it.
    events_.sort([](const Event& a, const Event& b) {
      return a.at != b.at ? a.at < b.at : a.is_call > b.is_call;
    });
    returns_.resize(operations_.size(), events_.end());
    for (auto event = events_.begin(); event != events_.end(); ++event) {
      if (!event->is_call) returns_[event->operation] = event;
    }
  }

  // Of what may come next, answered operations are tried first: writes without an answer fit in too
  // many places, and are better left until something cannot be explained without them.
  SearchOutcome Run() {
    auto event = events_.begin();
    bool known_outcome = true;  // which of the two kinds is being tried
    while (!pending_revisions_.empty()) {
      if (event != events_.end() && event->is_call) {
        if (HasKnownOutcome(*operations_[event->operation]) != known_outcome) {
          ++event;
          continue;
        }
        if (steps_left_-- == 0) return SearchOutcome::kStepLimitReached;
        const bool taken = TryLinearize(event);
        event = taken ? events_.begin() : std::next(event);
        known_outcome = known_outcome || taken;
        continue;
      }
      // The end, or an answer to something that nothing explains yet.
      if (std::exchange(known_outcome, false)) {
        event = events_.begin();
        continue;
      }
      if (path_.empty()) return SearchOutcome::kNotLinearizable;
      event = Backtrack();
      known_outcome = HasKnownOutcome(*operations_[event->operation]);
      ++event;
    }
    return SearchOutcome::kLinearizable;
  }

 private:
  struct Event {
    absl::Duration at;
    size_t operation;
    bool is_call;
  };
  using EventIterator = std::list<Event>::iterator;

  // One step of the order under trial, and how to take it back.
  struct Step {
    EventIterator call;
    EventIterator before_call;  // where to put the events back: in front of these
    EventIterator before_return;
    State state;  // before the step
  };

  // Revisions never fall: with the store at `revision`, is an answer left that names a lower one?
  bool SkipsPendingRevision(kv::Revision revision, const Operation& taken) const {
    auto lowest = pending_revisions_.begin();
    if (lowest != pending_revisions_.end() && HasKnownOutcome(taken) &&
        *lowest == RevisionOf(taken))
      ++lowest;
    return lowest != pending_revisions_.end() && *lowest < revision;
  }

  bool TryLinearize(EventIterator call) {
    const size_t index = call->operation;
    State next = TryApply(state_, *operations_[index]);
    if (next == nullptr || SkipsPendingRevision(next->revision(), *operations_[index]))
      return false;
    Flip(done_, index);
    if (!visited_.insert({done_, next->digest()}).second) {
      Flip(done_, index);
      return false;
    }
    Step step{call, std::next(call), events_.end(), std::exchange(state_, std::move(next))};
    linearized_.splice(linearized_.end(), events_, call);
    if (const EventIterator return_event = returns_[index]; HasKnownOutcome(*operations_[index])) {
      step.before_return = std::next(return_event);
      linearized_.splice(linearized_.end(), events_, return_event);
      pending_revisions_.erase(pending_revisions_.find(RevisionOf(*operations_[index])));
    }
    path_.push_back(std::move(step));
    return true;
  }

  // Takes back the last step; its call.
  EventIterator Backtrack() {
    Step step = std::move(path_.back());
    path_.pop_back();
    const size_t index = step.call->operation;
    if (HasKnownOutcome(*operations_[index])) {
      events_.splice(step.before_return, linearized_, returns_[index]);
      pending_revisions_.insert(RevisionOf(*operations_[index]));
    }
    events_.splice(step.before_call, linearized_, step.call);
    Flip(done_, index);
    state_ = std::move(step.state);
    return step.call;
  }

  const std::vector<const Operation*> operations_;
  uint64_t steps_left_;
  std::list<Event> events_;  // of operations that have no place yet, in the order of time
  std::list<Event> linearized_;
  std::vector<EventIterator> returns_;
  std::multiset<kv::Revision> pending_revisions_;  // what the answers without a place name
  State state_ = std::make_shared<KvModel>();
  OperationSet done_{};
  std::set<std::pair<OperationSet, uint64_t>>
      visited_;  // operations done and the state they led to
  std::vector<Step> path_;
};

}  // namespace

SearchOutcome SearchLinearization(const History& history, const SearchLimits& limits) {
  std::vector<const Operation*> operations;
  for (const Operation& operation : history) {
    if (IsSearched(operation)) operations.push_back(&operation);
  }
  if (operations.size() > std::min(limits.max_operations, kMaxOperations)) {
    return SearchOutcome::kTooLong;
  }
  return Search(std::move(operations), limits.max_steps).Run();
}

}  // namespace synod::sim
