#include "tests/e2e/robustness/checks.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/sim/checks/linearizer.h"

namespace synod::e2e {
namespace {

using Outcome = KeyOperation::Outcome;
using Violations = std::vector<std::string>;

constexpr size_t kMaxReportedViolations = 10;
constexpr sim::SearchLimits kSearchLimits = {.max_operations = 512, .max_steps = 1'000'000};

bool HasResponse(const KeyOperation& operation) {
  return operation.outcome == Outcome::kRead || operation.outcome == Outcome::kWritten;
}

std::string Describe(const KeyOperation& operation) {
  return absl::StrCat(operation.value.empty() ? "get" : "put " + operation.value, " on ",
                      operation.key, " at revision ", operation.revision);
}

// Converts `operation` for the simulator's linearizability checker, as if the operation's key were
// the only key in the store. Such a store starts at revision 1, and every put increments the
// revision. The store's revision is therefore always the key's version plus one.
sim::Operation ToSingleKeyOperation(const KeyOperation& operation) {
  const KeyState& before = operation.state_before;
  std::optional<kv::KeyValue> key_value;
  if (before.version > 0) {
    key_value = {operation.key, before.value, /*create_revision=*/2, before.version + 1,
                 before.version};
  }
  sim::Operation result{};
  result.send_time = operation.send_time;
  if (HasResponse(operation)) result.completion_time = operation.return_time;
  if (operation.outcome == Outcome::kRead) {
    sim::ReadOperation read{};
    read.request.key = operation.key;
    read.reply.outcome = sim::Outcome::kOk;
    read.reply.revision = before.version + 1;
    if (key_value.has_value()) read.reply.response = {.kvs = {*key_value}, .count = 1};
    result.body = read;
    return result;
  }
  sim::WriteOperation write{};
  write.request = kv::PutRequest{.key = operation.key, .value = operation.value, .prev_kv = true};
  if (operation.outcome == Outcome::kWritten) {
    write.reply.outcome = sim::Outcome::kOk;
    write.reply.result.response = kv::PutResponse{key_value};
    write.reply.result.revision = before.version + 2;
  }
  result.body = write;
  return result;
}

void CheckLinearizable(const History& history, Violations& violations) {
  std::set<std::string> applied_values;
  for (const WatchEvent& event : history.event_log) applied_values.insert(event.state_after.value);
  std::map<std::string, sim::History> operations_by_key;
  for (const KeyOperation& operation : history.operations) {
    // To keep the search short, skip failed writes that are not in the event log (the complete list
    // of watch events). Skipping them cannot hide a violation, because a failed write is always
    // allowed to have had no effect.
    if (!HasResponse(operation) && !applied_values.contains(operation.value)) continue;
    operations_by_key[operation.key].push_back(ToSingleKeyOperation(operation));
  }
  for (const auto& [key, operations] : operations_by_key) {
    const sim::SearchOutcome outcome = sim::SearchLinearization(operations, kSearchLimits);
    if (outcome == sim::SearchOutcome::kLinearizable) continue;
    const bool is_violation = outcome == sim::SearchOutcome::kNotLinearizable;
    violations.push_back(absl::StrCat("the ", operations.size(), " operations on ", key, " are ",
                                      is_violation ? "not linearizable" : "too many to check"));
  }
}

void CheckRevisionsFollowRealTime(const History& history, Violations& violations) {
  std::vector<const KeyOperation*> by_send_time;
  for (const KeyOperation& operation : history.operations) {
    if (HasResponse(operation)) by_send_time.push_back(&operation);
  }
  std::vector<const KeyOperation*> by_return_time = by_send_time;
  std::ranges::sort(by_send_time, {}, &KeyOperation::send_time);
  std::ranges::sort(by_return_time, {}, &KeyOperation::return_time);
  int64_t max_returned_revision = history.start_revision;
  auto next_returned = by_return_time.begin();
  for (const KeyOperation* operation : by_send_time) {
    for (; next_returned != by_return_time.end() &&
           (*next_returned)->return_time < operation->send_time;
         ++next_returned) {
      max_returned_revision = std::max(max_returned_revision, (*next_returned)->revision);
    }
    if (operation->revision <
        max_returned_revision + (operation->outcome == Outcome::kWritten ? 1 : 0)) {
      violations.push_back(absl::StrCat(Describe(*operation), " was sent after revision ",
                                        max_returned_revision, " had been returned"));
    }
  }
}

void CheckOperationsMatchEventLog(const History& history, Violations& violations) {
  std::map<std::string, std::map<int64_t, KeyState>> states_by_key;
  std::map<std::string, int> times_applied;
  for (const WatchEvent& event : history.event_log) {
    states_by_key[event.key][event.revision] = event.state_after;
    ++times_applied[event.state_after.value];
  }
  const auto state_at = [&](const std::string& key, int64_t revision) {
    const auto next = states_by_key[key].upper_bound(revision);
    return next == states_by_key[key].begin() ? KeyState() : std::prev(next)->second;
  };
  for (const KeyOperation& operation : history.operations) {
    const bool is_acknowledged_put = operation.outcome == Outcome::kWritten;
    const int max_times_applied =
        is_acknowledged_put || operation.outcome == Outcome::kUnknown ? 1 : 0;
    if (!operation.value.empty() && times_applied[operation.value] > max_times_applied) {
      violations.push_back(absl::StrCat(Describe(operation), " was applied ",
                                        times_applied[operation.value], " times; at most ",
                                        max_times_applied, " allowed"));
    }
    if (!HasResponse(operation)) continue;
    if (is_acknowledged_put &&
        state_at(operation.key, operation.revision).value != operation.value) {
      violations.push_back(absl::StrCat(Describe(operation), " is missing from the event log"));
    } else if (state_at(operation.key, operation.revision - (is_acknowledged_put ? 1 : 0)) !=
               operation.state_before) {
      violations.push_back(
          absl::StrCat(Describe(operation), " returned a value that the key did not have"));
    }
  }
}

void CheckWatches(const History& history, Violations& violations) {
  int64_t revision = history.start_revision;
  std::set<std::string> keys_of_revision;
  for (const WatchEvent& event : history.event_log) {
    if (event.revision != revision) keys_of_revision.clear();
    if (!keys_of_revision.insert(event.key).second || event.revision < revision ||
        (!history.is_sharded && event.revision > revision + 1)) {
      violations.push_back(
          absl::StrCat("the event log jumps from revision ", revision, " to ", event.revision));
    }
    revision = event.revision;
  }
  for (const std::vector<WatchEvent>& events : history.watcher_events) {
    const auto [expected, received] = std::ranges::mismatch(
        history.event_log, events, [](const WatchEvent& a, const WatchEvent& b) {
          return a.revision == b.revision && a.key == b.key && a.state_after == b.state_after;
        });
    if (expected == history.event_log.end()) continue;
    violations.push_back(absl::StrCat("a watcher's events differ from the event log at revision ",
                                      expected->revision));
  }
}

// Where revisions have gaps, only the versions reveal a missing or repeated event.
void CheckVersionsAreConsecutive(const History& history, Violations& violations) {
  std::map<std::string, int64_t> versions;
  for (const WatchEvent& event : history.event_log) {
    const int64_t version = event.state_after.version;
    const int64_t previous = std::exchange(versions[event.key], version);
    if (version == previous + 1 || (version == 0 && previous > 0)) continue;
    violations.push_back(absl::StrCat(event.key, " jumps from version ", previous, " to ", version,
                                      " at revision ", event.revision));
  }
}

void CheckLeases(const History& history, Violations& violations) {
  std::map<std::string, MonotonicTime> deletion_times;
  for (const std::vector<WatchEvent>& events : history.watcher_events) {
    for (const WatchEvent& event : events) {
      if (event.state_after.version != 0) continue;  // Not a deletion.
      MonotonicTime& earliest_time =
          deletion_times.try_emplace(event.key, event.receive_time).first->second;
      earliest_time = std::min(earliest_time, event.receive_time);
    }
  }
  for (const LeaseRecord& lease : history.leases) {
    MonotonicTime end_time = lease.expiry_report_time;
    if (deletion_times.contains(lease.key))
      end_time = std::min(end_time, deletion_times[lease.key]);
    if (end_time < lease.valid_until) {
      violations.push_back(absl::StrCat("the lease of ", lease.key, " ended ",
                                        absl::FormatDuration(lease.valid_until - end_time),
                                        " early"));
    }
  }
}

}  // namespace

std::vector<std::string> FindViolations(const History& history) {
  Violations violations = history.violations;
  CheckLinearizable(history, violations);
  CheckRevisionsFollowRealTime(history, violations);
  CheckOperationsMatchEventLog(history, violations);
  CheckWatches(history, violations);
  if (history.is_sharded) CheckVersionsAreConsecutive(history, violations);
  CheckLeases(history, violations);
  if (violations.size() > kMaxReportedViolations) violations.resize(kMaxReportedViolations);
  return violations;
}

}  // namespace synod::e2e
