#include "services/api/core/large_reads.h"

#include <utility>

#include "common/base/check.h"

namespace synod::api {

bool LargeReads::Post(ClientId id, std::function<void()> read) {
  absl::MutexLock lock(&mutex_);
  if (slots_.HeldBy(id) >= limits_.reads_per_client || !slots_.Acquire(id)) return false;
  clients_[id].reads.push_back(std::move(read));
  Advance(id);
  return true;
}

void LargeReads::OnReleased(ClientId id) {
  absl::MutexLock lock(&mutex_);
  if (clients_.contains(id)) Advance(id);
}

void LargeReads::Advance(ClientId id) {
  Client& client = clients_.at(id);
  if (client.scheduled) return;
  if (client.reads.empty()) {
    clients_.erase(id);
    return;
  }
  if (!HasCapacity(id)) return;
  client.scheduled = true;
  const bool posted = thread_.Post(id, [this, id, read = std::move(client.reads.front())] {
    read();
    absl::MutexLock lock(&mutex_);
    slots_.Release(id);
    clients_.at(id).scheduled = false;
    Advance(id);
  });
  SYNOD_CHECK(posted);
  client.reads.pop_front();
}

}  // namespace synod::api
