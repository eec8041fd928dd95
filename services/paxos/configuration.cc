#include "services/paxos/configuration.h"

#include <algorithm>
#include <functional>
#include <iterator>
#include <utility>

#include "absl/status/status.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::paxos {
namespace {

bool HasLowerId(const ConfigMember& a, const ConfigMember& b) {
  return a.id < b.id;
}

// Returns null if `members` is valid and sorted by ID. Otherwise, returns an error message.
const char* ValidateMembers(const std::vector<ConfigMember>& members) {
  size_t voter_count = 0;
  for (size_t i = 0; i < members.size(); ++i) {
    if (!members[i].id) return "member ID is zero";
    if (i > 0 && !HasLowerId(members[i - 1], members[i]))
      return "member IDs are not strictly increasing";
    voter_count += members[i].voter ? 1 : 0;
  }
  if (voter_count == 0) return "no voting members";
  if (voter_count > Configuration::kMaxVoters) return "too many voters";
  return members.size() > Configuration::kMaxMembers ? "too many members" : nullptr;
}

}  // namespace

Configuration::Configuration(std::vector<ConfigMember> members, ClusterUuid cluster_uuid)
    : members_(std::move(members)), cluster_uuid_(cluster_uuid) {
  std::sort(members_.begin(), members_.end(), HasLowerId);
  const char* error = ValidateMembers(members_);
  SYNOD_CHECK(error == nullptr) << error;
  for (const ConfigMember& member : members_) {
    if (member.voter) voters_.push_back(member.id);
  }
}

const ConfigMember* Configuration::Find(NodeId node) const {
  const auto it = std::lower_bound(members_.begin(), members_.end(), node,
                                   [](const ConfigMember& a, NodeId id) { return a.id < id; });
  return it != members_.end() && it->id == node ? &*it : nullptr;
}

bool Configuration::IsVoter(NodeId node) const {
  return std::binary_search(voters_.begin(), voters_.end(), node);
}

std::string Configuration::Encode() const {
  std::string out;
  AppendFixed(out, static_cast<uint32_t>(members_.size()));
  for (const ConfigMember& member : members_) {
    AppendFixed(out, member.id.value());
    AppendFixed(out, static_cast<uint8_t>(member.voter));
    AppendFixed(out, member.incarnation);
    AppendBytes(out, member.attributes);
  }
  if (cluster_uuid_) {
    AppendFixed(out, cluster_uuid_.high());
    AppendFixed(out, cluster_uuid_.low());
  }
  return out;
}

absl::StatusOr<Configuration> Configuration::Parse(absl::string_view bytes) {
  ByteReader reader(bytes);
  std::vector<ConfigMember> members;
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    ConfigMember& member = members.emplace_back();
    member.id = NodeId(reader.ReadFixed<uint64_t>());
    member.voter = reader.ReadFixed<uint8_t>() != 0;
    member.incarnation = reader.ReadFixed<uint64_t>();
    const absl::string_view attributes = reader.ReadBytes();
    member.attributes.assign(attributes.data(), attributes.size());
  }
  ClusterUuid cluster_uuid;
  if (reader.ok() && !reader.done()) {
    const auto high = reader.ReadFixed<uint64_t>();
    cluster_uuid = ClusterUuid(high, reader.ReadFixed<uint64_t>());
    if (!cluster_uuid) return absl::InvalidArgumentError("configuration: nil cluster UUID");
  }
  if (!reader.done())
    return absl::InvalidArgumentError("configuration: truncated or has trailing bytes");
  if (const char* error = ValidateMembers(members)) {
    return absl::InvalidArgumentError(std::string("configuration: ") + error);
  }
  return Configuration(std::move(members), cluster_uuid);
}

std::string ConfigurationChange::Encode() const {
  std::string out;
  AppendFixed(out, base_slot.value());
  return out + next.Encode();
}

absl::StatusOr<ConfigurationChange> ConfigurationChange::Parse(absl::string_view bytes) {
  ByteReader reader(bytes);
  const Slot base_slot(reader.ReadFixed<uint64_t>());
  ASSIGN_OR_RETURN(Configuration next, Configuration::Parse(reader.remaining()));
  return ConfigurationChange{base_slot, std::move(next)};
}

void Tally::Add(NodeId node) {
  const auto it = std::lower_bound(nodes_.begin(), nodes_.end(), node);
  if (it == nodes_.end() || *it != node) nodes_.insert(it, node);
}

bool Tally::Has(NodeId node) const {
  return std::binary_search(nodes_.begin(), nodes_.end(), node);
}

bool Tally::IsQuorum(const Configuration& configuration) const {
  const auto votes = std::count_if(nodes_.begin(), nodes_.end(),
                                   [&](NodeId node) { return configuration.IsVoter(node); });
  return static_cast<size_t>(votes) >= configuration.quorum_size();
}

ConfigurationHistory::ConfigurationHistory(Configuration initial)
    : epochs_{{Slot(), Slot(1), std::make_shared<const Configuration>(std::move(initial))}} {}

std::vector<ConfigurationHistory::Epoch>::const_iterator ConfigurationHistory::EpochOfNextSlot(
    Slot chosen_through) const {
  // An epoch is the range of slots that one configuration governs. The next slot belongs to the
  // last epoch that starts at or before it.
  const auto next_epoch =
      std::upper_bound(epochs_.begin(), epochs_.end(), chosen_through.next(),
                       [](Slot slot, const Epoch& epoch) { return slot < epoch.effective_from; });
  SYNOD_CHECK(next_epoch != epochs_.begin())
      << "no configuration for slot " << chosen_through.next();
  return std::prev(next_epoch);
}

const Configuration& ConfigurationHistory::At(Slot slot) const {
  SYNOD_CHECK(slot);
  return *EpochOfNextSlot(Slot(slot.value() - 1))->configuration;
}

bool ConfigurationHistory::IsQuorumInAllConfigurations(const Tally& tally,
                                                       Slot chosen_through) const {
  return std::all_of(EpochOfNextSlot(chosen_through), end(),
                     [&](const Epoch& epoch) { return tally.IsQuorum(*epoch.configuration); });
}

bool ConfigurationHistory::IsVoterAfterSlot(NodeId node, Slot chosen_through) const {
  return std::any_of(EpochOfNextSlot(chosen_through), end(),
                     [&](const Epoch& epoch) { return epoch.configuration->IsVoter(node); });
}

std::vector<NodeId> ConfigurationHistory::MembersAfterSlot(Slot chosen_through) const {
  return MembersOf(EpochOfNextSlot(chosen_through), end());
}

std::vector<NodeId> ConfigurationHistory::Members() const {
  return MembersOf(epochs_.begin(), end());
}

std::vector<NodeId> ConfigurationHistory::MembersOf(std::vector<Epoch>::const_iterator begin,
                                                    std::vector<Epoch>::const_iterator end) {
  std::vector<NodeId> nodes;
  for (auto epoch = begin; epoch != end; ++epoch) {
    for (const ConfigMember& member : epoch->configuration->members()) nodes.push_back(member.id);
  }
  std::sort(nodes.begin(), nodes.end());
  nodes.erase(std::unique(nodes.begin(), nodes.end()), nodes.end());
  return nodes;
}

bool ConfigurationHistory::Choose(Slot slot, const Value& value, uint64_t window) {
  // An epoch has ended once all of its slots are chosen. Of the epochs that have ended, keep only
  // the newest.
  const auto active_epoch = EpochOfNextSlot(slot);
  if (active_epoch != epochs_.begin()) epochs_.erase(epochs_.begin(), std::prev(active_epoch));
  if (value.kind() != Value::Kind::kConfiguration) return false;
  absl::StatusOr<ConfigurationChange> change =
      ConfigurationChange::Parse(value.configuration().payload);
  if (!change.ok() || change->base_slot != latest().chosen_at || slot < latest().effective_from) {
    return false;
  }
  const ClusterUuid existing_uuid = latest().configuration->cluster_uuid();
  epochs_.push_back(
      {slot, slot + window,
       std::make_shared<const Configuration>(
           change->next.members(), existing_uuid ? existing_uuid : change->next.cluster_uuid())});
  return true;
}

std::string ConfigurationHistory::Encode() const {
  std::string out;
  AppendFixed(out, static_cast<uint32_t>(epochs_.size()));
  for (const Epoch& epoch : epochs_) {
    AppendFixed(out, epoch.chosen_at.value());
    AppendFixed(out, epoch.effective_from.value());
    AppendBytes(out, epoch.configuration->Encode());
  }
  return out;
}

absl::StatusOr<ConfigurationHistory> ConfigurationHistory::Parse(absl::string_view bytes) {
  ByteReader reader(bytes);
  ConfigurationHistory history;
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    const Slot chosen_at(reader.ReadFixed<uint64_t>());
    const Slot effective_from(reader.ReadFixed<uint64_t>());
    ASSIGN_OR_RETURN(Configuration configuration, Configuration::Parse(reader.ReadBytes()));
    history.epochs_.push_back({chosen_at, effective_from,
                               std::make_shared<const Configuration>(std::move(configuration))});
  }
  const auto in_order = [](const Epoch& a, const Epoch& b) {
    return a.chosen_at < b.chosen_at && a.effective_from < b.effective_from;
  };
  if (!reader.done() || std::adjacent_find(history.epochs_.begin(), history.epochs_.end(),
                                           std::not_fn(in_order)) != history.epochs_.end()) {
    return absl::InvalidArgumentError("configuration history: malformed encoding");
  }
  return history;
}

}  // namespace synod::paxos
