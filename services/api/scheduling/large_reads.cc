#include "services/api/scheduling/large_reads.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::api {

bool LargeReadScheduler::Post(ClientId id, std::function<void()> read, bool has_memory) {
  absl::MutexLock lock(&mutex_);
  if (!queue_slots_.Acquire(id)) return false;
  Client& client = clients_[id];
  auto& queue = client.queued_reads;
  queue.insert(has_memory ? queue.begin() + client.reads_with_memory++ : queue.end(),
               std::move(read));
  ScheduleNextRead(id);
  return true;
}

void LargeReadScheduler::OnMemoryReleased(ClientId id) {
  absl::MutexLock lock(&mutex_);
  if (clients_.contains(id)) ScheduleNextRead(id);
}

LargeReadScheduler::Lane& LargeReadScheduler::LaneOf(uint64_t principal) {
  return *std::ranges::min_element(lanes_, {}, [principal](const Lane& lane) {
    return std::pair(!lane.principals.contains(principal), lane.principals.size());
  });
}

void LargeReadScheduler::ScheduleNextRead(ClientId id) {
  Client& client = clients_.at(id);
  if (client.has_scheduled_read) return;
  if (client.queued_reads.empty()) {
    clients_.erase(id);
    return;
  }
  if (client.reads_with_memory == 0 && !HasCapacity(id)) return;
  if (client.reads_with_memory > 0) --client.reads_with_memory;
  client.has_scheduled_read = true;
  Lane& lane = LaneOf(id.principal);
  lane.principals.insert(id.principal);
  const bool posted =
      lane.worker.Post(id, [this, id, &lane, read = std::move(client.queued_reads.front())] {
        read();
        absl::MutexLock lock(&mutex_);
        lane.principals.erase(lane.principals.find(id.principal));
        queue_slots_.Release(id);
        clients_.at(id).has_scheduled_read = false;
        ScheduleNextRead(id);
      });
  SYNOD_CHECK(posted);
  client.queued_reads.pop_front();
}

}  // namespace synod::api
