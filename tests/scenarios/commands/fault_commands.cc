// Scenario commands that inject faults and recover from them. FaultCommands() at the end of the
// file describes each one. Arguments::Finish() returns true if all arguments were valid.
#include "absl/strings/str_cat.h"
#include "tests/scenarios/cluster/disk_damage.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/scenarios/commands/commands.h"

namespace synod::scenarios {
namespace {

void Cut(Cluster& cluster, Arguments& arguments) {
  if (arguments.NextWordIsLink()) {
    const MessageFilter link = arguments.TakeLink();
    if (!link.from || !link.to) arguments.Fail("both ends of the link are required");
    if (arguments.Finish()) cluster.network().Cut(link.from, link.to);
    return;
  }
  const NodeId node = arguments.TakeExistingNode();
  if (arguments.Finish()) cluster.Isolate(node);
}

void Heal(Cluster& cluster, Arguments& arguments) {
  const MessageFilter link = arguments.NextWordIsLink() ? arguments.TakeLink() : MessageFilter();
  if (arguments.Finish()) cluster.network().Heal(link);
}

void Crash(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).Crash();
}

void ReportPeerDown(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const NodeId peer = arguments.TakeExistingNode();
  if (arguments.Finish()) cluster.at(node).OnPeerDown(peer);
}

void Restart(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeCrashedNode();
  if (arguments.Finish()) cluster.at(node).Start().IgnoreError();
}

void Pause(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).SetPaused(true);
}

void Resume(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).SetPaused(false);
}

void HoldLog(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).SetLogBlocked(true);
}

void ReleaseLog(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).SetLogBlocked(false);
}

LogLocation LogLocationOf(Cluster& cluster, NodeId node) {
  return {cluster.at(node).disk(), kLogDir, kCluster, node};
}

using CorruptFunction = bool (*)(const LogLocation& log, Slot slot);

void CorruptSlot(Cluster& cluster, Arguments& arguments, NodeId node, CorruptFunction corrupt) {
  arguments.ExpectLiteral("slot");
  const Slot slot(arguments.TakeNumber());
  if (arguments.Finish() && !corrupt(LogLocationOf(cluster, node), slot)) {
    arguments.Fail(absl::StrCat(NodeName(node), " has no record of slot ", slot.value()));
  }
}

void Damage(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeCrashedNode();
  if (!arguments.TakeIf("promises")) {
    CorruptSlot(cluster, arguments, node, CorruptValue);
  } else if (arguments.Finish()) {
    CorruptPromises(LogLocationOf(cluster, node));
  }
}

void Erase(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeCrashedNode();
  CorruptSlot(cluster, arguments, node,
              [](const LogLocation& log, Slot slot) { return EraseRecord(log, slot); });
}

void LoseState(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeCrashedNode();
  if (arguments.Finish()) cluster.at(node).LoseState();
}

void Wipe(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeCrashedNode();
  if (arguments.Finish()) cluster.at(node).Wipe();
}

}  // namespace

std::vector<Command> FaultCommands() {
  return {
      {"cut NODE|FROM->TO", "drop all messages to and from NODE, or from FROM to TO", Cut},
      {"heal [FROM->TO]", "restore all links, or one link", Heal},
      {"crash NODE", "kill the node; its unsynced log records are lost", Crash},
      {"peer-down NODE PEER",
       "report to NODE that it lost its connection to PEER and cannot redial", ReportPeerDown},
      {"restart NODE", "restart a crashed node from its log", Restart},
      {"pause NODE", "suspend the node; messages to it are queued", Pause},
      {"resume NODE", "resume a paused node without advancing its clock", Resume},
      {"hold-log NODE", "block the node's log writes", HoldLog},
      {"release-log NODE", "unblock the node's log writes", ReleaseLog},
      {"damage NODE slot SLOT|promises",
       "flip a bit in a crashed node's log, either in the slot's newest record or in both copies "
       "of the promises",
       Damage},
      {"erase NODE slot SLOT",
       "erase the slot's newest record and all its metadata from a crashed node's log", Erase},
      {"lose-state NODE", "delete a crashed node's applied state but keep its log", LoseState},
      {"wipe NODE", "erase a crashed node's disk", Wipe},
  };
}

}  // namespace synod::scenarios
