#include "tests/e2e/robustness/checks.h"

#include <algorithm>
#include <map>
#include <set>

#include "absl/strings/str_cat.h"
#include "tests/sim/checks/linearizer.h"

namespace synod::e2e {
namespace {

using Outcome = KeyOperation::Outcome;
using Violations = std::vector<std::string>;

constexpr size_t kMaxViolations = 10;
constexpr sim::SearchLimits kSearchLimits = {.max_operations = 512, .max_steps = 1'000'000};

bool HasResponse(const KeyOperation& operation) {
  return operation.outcome == Outcome::kRead || operation.outcome == Outcome::kWritten;
}

std::string Describe(const KeyOperation& operation) {
  return absl::StrCat(operation.value.empty() ? "get" : "put " + operation.value, " on ",
                      operation.key, " at revision ", operation.revision);
}

// Converts the operation to its equivalent on a store that contains only its key. That store starts
// at revision 1 and every put increments the revision, so revisions follow from versions.
sim::Operation ToSingleKeyStore(const KeyOperation& operation) {
  const KeyState& before = operation.before;
  std::optional<kv::KeyValue> pair;
  if (before.version > 0) {
    pair = {operation.key, before.value, /*create_revision=*/2, before.version + 1, before.version};
  }
  sim::Operation result{};
  result.sent = operation.sent;
  if (HasResponse(operation)) result.completed = operation.returned;
  if (operation.outcome == Outcome::kRead) {
    sim::ReadOperation read{};
    read.request.key = operation.key;
    read.reply.outcome = sim::Outcome::kOk;
    read.reply.revision = before.version + 1;
    if (pair.has_value()) read.reply.response = {.kvs = {*pair}, .count = 1};
    result.body = read;
    return result;
  }
  sim::WriteOperation write{};
  write.request = kv::PutRequest{.key = operation.key, .value = operation.value, .prev_kv = true};
  if (operation.outcome == Outcome::kWritten) {
    write.reply.outcome = sim::Outcome::kOk;
    write.reply.result.response = kv::PutResponse{pair};
    write.reply.result.revision = before.version + 2;
  }
  result.body = write;
  return result;
}

void CheckLinearizable(const History& history, Violations& violations) {
  std::set<std::string> applied;
  for (const WatchEvent& event : history.log) applied.insert(event.after.value);
  std::map<std::string, sim::History> by_key;
  for (const KeyOperation& operation : history.operations) {
    // Omitting failed writes that are not in the log keeps the search short. This cannot hide a
    // violation, because a failed write never has to be linearized.
    if (!HasResponse(operation) && !applied.contains(operation.value)) continue;
    by_key[operation.key].push_back(ToSingleKeyStore(operation));
  }
  for (const auto& [key, operations] : by_key) {
    const sim::SearchOutcome outcome = sim::SearchLinearization(operations, kSearchLimits);
    if (outcome == sim::SearchOutcome::kLinearizable) continue;
    const bool refuted = outcome == sim::SearchOutcome::kNotLinearizable;
    violations.push_back(absl::StrCat("the ", operations.size(), " operations on ", key, " are ",
                                      refuted ? "not linearizable" : "too many to check"));
  }
}

void CheckRevisionsFollowRealTime(const History& history, Violations& violations) {
  std::vector<const KeyOperation*> by_sent;
  for (const KeyOperation& operation : history.operations) {
    if (HasResponse(operation)) by_sent.push_back(&operation);
  }
  std::vector<const KeyOperation*> by_returned = by_sent;
  std::ranges::sort(by_sent, {}, &KeyOperation::sent);
  std::ranges::sort(by_returned, {}, &KeyOperation::returned);
  int64_t completed = history.start_revision;
  auto earlier = by_returned.begin();
  for (const KeyOperation* operation : by_sent) {
    for (; earlier != by_returned.end() && (*earlier)->returned < operation->sent; ++earlier) {
      completed = std::max(completed, (*earlier)->revision);
    }
    if (operation->revision < completed + (operation->outcome == Outcome::kWritten ? 1 : 0)) {
      violations.push_back(absl::StrCat(Describe(*operation), " was sent after revision ",
                                        completed, " had been returned"));
    }
  }
}

void CheckOperationsMatchLog(const History& history, Violations& violations) {
  std::map<std::string, std::map<int64_t, KeyState>> versions;
  std::map<std::string, int> times_applied;
  for (const WatchEvent& event : history.log) {
    versions[event.key][event.revision] = event.after;
    ++times_applied[event.after.value];
  }
  const auto state_at = [&](const std::string& key, int64_t revision) {
    const auto next = versions[key].upper_bound(revision);
    return next == versions[key].begin() ? KeyState() : std::prev(next)->second;
  };
  for (const KeyOperation& operation : history.operations) {
    const bool written = operation.outcome == Outcome::kWritten;
    const int allowed = written || operation.outcome == Outcome::kUnknown ? 1 : 0;
    if (!operation.value.empty() && times_applied[operation.value] > allowed) {
      violations.push_back(absl::StrCat(Describe(operation), " was applied ",
                                        times_applied[operation.value], " times; at most ", allowed,
                                        " allowed"));
    }
    if (!HasResponse(operation)) continue;
    if (written && state_at(operation.key, operation.revision).value != operation.value) {
      violations.push_back(absl::StrCat(Describe(operation), " is missing from the log"));
    } else if (state_at(operation.key, operation.revision - (written ? 1 : 0)) !=
               operation.before) {
      violations.push_back(
          absl::StrCat(Describe(operation), " returned a value that the key did not have"));
    }
  }
}

void CheckWatches(const History& history, Violations& violations) {
  int64_t revision = history.start_revision;
  for (const WatchEvent& event : history.log) {
    // No write of the test changes more than one key.
    if (event.revision != revision + 1) {
      violations.push_back(
          absl::StrCat("the log goes from revision ", revision, " to ", event.revision));
    }
    revision = event.revision;
  }
  for (const std::vector<WatchEvent>& events : history.watchers) {
    const auto [expected, received] =
        std::ranges::mismatch(history.log, events, [](const WatchEvent& a, const WatchEvent& b) {
          return a.revision == b.revision && a.key == b.key && a.after == b.after;
        });
    if (expected == history.log.end()) continue;
    violations.push_back(
        absl::StrCat("a watcher differs from the log at revision ", expected->revision));
  }
}

void CheckLeases(const History& history, Violations& violations) {
  std::map<std::string, absl::Duration> deleted;
  for (const std::vector<WatchEvent>& events : history.watchers) {
    for (const WatchEvent& event : events) {
      if (event.after.version != 0) continue;
      absl::Duration& first = deleted.try_emplace(event.key, event.received).first->second;
      first = std::min(first, event.received);
    }
  }
  for (const LeaseRecord& lease : history.leases) {
    absl::Duration ended = lease.reported_expired;
    if (deleted.contains(lease.key)) ended = std::min(ended, deleted[lease.key]);
    if (ended < lease.valid_until) {
      violations.push_back(absl::StrCat("the lease of ", lease.key, " ended ",
                                        absl::FormatDuration(lease.valid_until - ended), " early"));
    }
  }
}

}  // namespace

std::vector<std::string> FindViolations(const History& history) {
  Violations violations = history.violations;
  CheckLinearizable(history, violations);
  CheckRevisionsFollowRealTime(history, violations);
  CheckOperationsMatchLog(history, violations);
  CheckWatches(history, violations);
  CheckLeases(history, violations);
  if (violations.size() > kMaxViolations) violations.resize(kMaxViolations);
  return violations;
}

}  // namespace synod::e2e
