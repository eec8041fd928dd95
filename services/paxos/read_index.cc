#include "services/paxos/read_index.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

bool ReadRounds::Add(Reader reader) {
  if (waiting_readers_.size() >= max_waiting_) return false;
  const auto has_other_read = [&reader](const std::vector<Reader>& readers) {
    return std::ranges::any_of(readers, [&reader](const Reader& other) {
      return other.node == reader.node && other.read_id != reader.read_id;
    });
  };
  should_overlap_ = should_overlap_ || has_other_read(waiting_readers_) ||
                    std::ranges::any_of(rounds_, [&](const Round& round) {
                      return has_other_read(round.reads.readers);
                    });
  waiting_readers_.push_back(reader);
  return true;
}

void ReadRounds::Start(Slot slot, std::shared_ptr<const Configuration> configuration) {
  SYNOD_CHECK(ShouldStart());
  ++round_;
  should_overlap_ = false;
  rounds_.push_back({{slot, std::exchange(waiting_readers_, {})}, std::move(configuration)});
}

std::optional<ReadRounds::ConfirmedReads> ReadRounds::OnAck(NodeId from, uint64_t round) {
  if (round > round_ || round_ - round >= rounds_.size()) return std::nullopt;
  const auto acked = rounds_.end() - 1 - static_cast<ptrdiff_t>(round_ - round);
  acked->acks.Add(from);
  if (!acked->acks.IsQuorum(*acked->configuration)) return std::nullopt;
  ConfirmedReads confirmed = std::move(acked->reads);
  for (auto earlier = rounds_.begin(); earlier != acked; ++earlier) {
    const std::vector<Reader>& readers = earlier->reads.readers;
    confirmed.readers.insert(confirmed.readers.end(), readers.begin(), readers.end());
  }
  rounds_.erase(rounds_.begin(), acked + 1);
  return confirmed;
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
