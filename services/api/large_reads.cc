#include "services/api/large_reads.h"

#include <utility>

#include "common/check.h"

namespace synod::api {

bool LargeReads::Post(ClientId id, std::function<void()> read) {
  absl::MutexLock lock(&mutex_);
  if (reads_ >= limits_.reads) return false;
  Client& client = clients_[id];
  if (client.reads.size() >= limits_.reads_of_a_client) return false;
  client.reads.push_back(std::move(read));
  ++reads_;
  Advance(id);
  return true;
}

void LargeReads::Hold(ClientId id, size_t bytes) {
  absl::MutexLock lock(&mutex_);
  clients_[id].held_bytes += bytes;
}

void LargeReads::Release(ClientId id, size_t bytes) {
  absl::MutexLock lock(&mutex_);
  clients_.at(id).held_bytes -= bytes;
  Advance(id);
}

bool LargeReads::HasRoom(ClientId id) const {
  absl::MutexLock lock(&mutex_);
  const auto client = clients_.find(id);
  return client == clients_.end() || client->second.held_bytes < limits_.share_bytes;
}

void LargeReads::Advance(ClientId id) {
  Client& client = clients_.at(id);
  if (client.has_turn || client.held_bytes >= limits_.share_bytes) return;
  if (client.reads.empty()) {
    if (client.held_bytes == 0) clients_.erase(id);
    return;
  }
  client.has_turn = true;
  const bool posted = thread_.Post([this, id, read = std::move(client.reads.front())] {
    read();
    absl::MutexLock lock(&mutex_);
    --reads_;
    clients_.at(id).has_turn = false;
    Advance(id);
  });
  SYNOD_CHECK(posted);
  client.reads.pop_front();
}

}  // namespace synod::api
