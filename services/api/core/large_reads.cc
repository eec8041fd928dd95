#include "services/api/core/large_reads.h"

#include <utility>

#include "common/base/check.h"

namespace synod::api {

bool LargeReadScheduler::Post(ClientId id, std::function<void()> read) {
  absl::MutexLock lock(&mutex_);
  if (!queue_slots_.Acquire(id)) return false;
  clients_[id].queued_reads.push_back(std::move(read));
  ScheduleNextRead(id);
  return true;
}

void LargeReadScheduler::OnMemoryReleased(ClientId id) {
  absl::MutexLock lock(&mutex_);
  if (clients_.contains(id)) ScheduleNextRead(id);
}

void LargeReadScheduler::ScheduleNextRead(ClientId id) {
  Client& client = clients_.at(id);
  if (client.has_scheduled_read) return;
  if (client.queued_reads.empty()) {
    clients_.erase(id);
    return;
  }
  if (!HasCapacity(id)) return;
  client.has_scheduled_read = true;
  const bool posted = worker_.Post(id, [this, id, read = std::move(client.queued_reads.front())] {
    read();
    absl::MutexLock lock(&mutex_);
    queue_slots_.Release(id);
    clients_.at(id).has_scheduled_read = false;
    ScheduleNextRead(id);
  });
  SYNOD_CHECK(posted);
  client.queued_reads.pop_front();
}

}  // namespace synod::api
