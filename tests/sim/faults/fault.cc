#include "tests/sim/faults/fault.h"

#include <array>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "tests/sim/world/world.h"

namespace synod::sim {
namespace {

// Indexed by Fault. See fault.h for what each fault does.
constexpr std::array<const char*, kNumFaults> kFaultNames = {
    "kill",           "power-loss",    "blackout",     "pause",         "clock-jump",
    "slow-disk",      "disk-errors",   "disk-full",    "damage",        "wipe",
    "lose-engine",    "add-member",    "promote",      "remove-member", "transfer",
    "partition",      "one-way-cut",   "partial-cut",  "isolate",       "bridge",
    "chain",          "clog",          "swizzle",      "storm",         "balancer-crash",
    "balancer-stall", "stale-views",   "damage-state", "crash-install", "damage-snapshot",
    "stall-apply",    "damage-values", "damage-each",  "damage-others", "damage-all",
    "damage-table",   "damage-tables", "read-errors",  "shared-reads",  "isolate-shard",
    "no-space",       "stale-map"};

bool NeedsFaultyDisk(Fault fault) {
  return (fault >= Fault::kDamageLog && fault <= Fault::kLoseEngine) ||
         fault == Fault::kDamageState || fault == Fault::kDamageSnapshot ||
         fault == Fault::kDamageTable;
}

// Returns a random node with a faulty disk, or NodeId() if there is none.
NodeId PickFaultyDiskNode(uint64_t faulty_disks, uint64_t num_nodes, Random& random) {
  const uint64_t first = random.Below(num_nodes);
  for (uint64_t i = 0; i < num_nodes; ++i) {
    const uint64_t node = (first + i) % num_nodes + 1;
    if ((faulty_disks >> node & 1) != 0) return NodeId(node);
  }
  return NodeId();
}

bool IsNetworkFault(Fault fault) {
  return fault >= Fault::kPartition && fault <= Fault::kStorm;
}

std::vector<Fault> AllowedFaults(const ScheduleOptions& options) {
  std::vector<Fault> fault_kinds;
  for (int i = 0; i < kNumFaults; ++i) {
    const auto fault = static_cast<Fault>(i);
    if (options.Allows(fault) && (!IsNetworkFault(fault) || options.num_nodes > 1) &&
        (!NeedsFaultyDisk(fault) || options.faulty_disks != 0)) {
      fault_kinds.push_back(fault);
    }
  }
  return fault_kinds;
}

bool ParseField(absl::string_view word, PlannedFault& fault) {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(word, absl::MaxSplits('=', 1));
  if (parts.first == "lasts") return absl::ParseDuration(parts.second, &fault.duration);
  uint64_t number = 0;
  if (!absl::SimpleAtoi(parts.second, &number)) return false;
  if (parts.first == "node") {
    fault.node = NodeId(number);
  } else if (parts.first == "other") {
    fault.other_node = NodeId(number);
  } else if (parts.first == "draw") {
    fault.seed = number;
  } else {
    return false;
  }
  return true;
}

bool ParseLine(absl::string_view line, PlannedFault& fault) {
  const std::vector<absl::string_view> words = absl::StrSplit(line, ' ', absl::SkipEmpty());
  if (words.size() < 2 || !absl::ParseDuration(words[0], &fault.start_time)) return false;
  int kind = 0;
  while (kind < kNumFaults && words[1] != kFaultNames[static_cast<size_t>(kind)]) ++kind;
  if (kind == kNumFaults) return false;
  fault.fault = static_cast<Fault>(kind);
  for (size_t i = 2; i < words.size(); ++i) {
    if (!ParseField(words[i], fault)) return false;
  }
  return true;
}

}  // namespace

absl::string_view NameOf(Fault fault) {
  return kFaultNames[static_cast<size_t>(fault)];
}

Schedule DrawSchedule(const ScheduleOptions& options, Random random) {
  Schedule schedule;
  const std::vector<Fault> fault_kinds = AllowedFaults(options);
  if (fault_kinds.empty()) return schedule;
  const auto num_nodes = static_cast<uint64_t>(options.num_nodes);
  absl::Duration start_time = DrawDuration(random, options.mean_interval);
  while (start_time < options.length) {
    PlannedFault& fault = schedule.emplace_back();
    fault.start_time = start_time;
    fault.fault = fault_kinds[random.Below(fault_kinds.size())];
    fault.duration = DrawDuration(random, options.mean_duration);
    const uint64_t node = random.Below(num_nodes);
    fault.node = NodeId(node + 1);
    if (num_nodes > 1)
      fault.other_node = NodeId((node + random.Between(1, num_nodes - 1)) % num_nodes + 1);
    if (NeedsFaultyDisk(fault.fault))
      fault.node = PickFaultyDiskNode(options.faulty_disks, num_nodes, random);
    fault.seed = random.Next();
    start_time += DrawDuration(random, options.mean_interval);
  }
  return schedule;
}

std::string FormatSchedule(const Schedule& schedule) {
  std::string text;
  for (const PlannedFault& fault : schedule) {
    absl::StrAppend(&text, absl::FormatDuration(fault.start_time), " ", NameOf(fault.fault),
                    " node=", fault.node.value(), " other=", fault.other_node.value(),
                    " lasts=", absl::FormatDuration(fault.duration), " draw=", fault.seed, "\n");
  }
  return text;
}

absl::StatusOr<Schedule> ParseSchedule(absl::string_view text) {
  Schedule schedule;
  int line_number = 0;
  for (absl::string_view line : absl::StrSplit(text, '\n')) {
    ++line_number;
    line = absl::StripAsciiWhitespace(line.substr(0, line.find('#')));
    if (line.empty()) continue;
    PlannedFault fault;
    if (!ParseLine(line, fault)) {
      return absl::InvalidArgumentError(absl::StrCat(
          "schedule, line ", line_number, ": '", line,
          "' does not match 'TIME FAULT node=N other=N lasts=TIME draw=N' (see fault.h for "
          "the fault names)"));
    }
    schedule.push_back(fault);
  }
  return schedule;
}

}  // namespace synod::sim
