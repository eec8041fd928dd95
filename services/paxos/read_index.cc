#include "services/paxos/read_index.h"

#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

bool ReadRounds::Add(Reader reader) {
  if (waiting_readers_.size() >= max_waiting_) return false;
  waiting_readers_.push_back(reader);
  return true;
}

void ReadRounds::Start(Slot slot, std::shared_ptr<const Configuration> configuration) {
  SYNOD_CHECK(ShouldStart());
  in_progress_ = true;
  ++round_;
  slot_ = slot;
  configuration_ = std::move(configuration);
  readers_ = std::exchange(waiting_readers_, {});
  acks_ = Tally();
}

std::optional<ReadRounds::ConfirmedReads> ReadRounds::OnAck(NodeId from, uint64_t round) {
  if (!in_progress_ || round != round_) return std::nullopt;
  acks_.Add(from);
  if (!acks_.IsQuorum(*configuration_)) return std::nullopt;
  in_progress_ = false;
  return ConfirmedReads{slot_, std::exchange(readers_, {})};
}

std::optional<uint64_t> ReadRequests::Register(uint64_t read_id) {
  if (pending_.size() >= max_pending_) return std::nullopt;
  const uint64_t wire_id = next_wire_id_++;  // Identifies the read in messages.
  pending_.emplace(wire_id, read_id);
  return wire_id;
}

std::optional<uint64_t> ReadRequests::Complete(uint64_t wire_id) {
  const auto it = pending_.find(wire_id);
  if (it == pending_.end()) return std::nullopt;
  const uint64_t read_id = it->second;
  pending_.erase(it);
  return read_id;
}

std::vector<uint64_t> ReadRequests::PendingWireIds() const {
  std::vector<uint64_t> ids;
  ids.reserve(pending_.size());
  for (const auto& [wire_id, read_id] : pending_) ids.push_back(wire_id);
  return ids;
}

}  // namespace synod::paxos
