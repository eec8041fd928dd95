#include "common/fair_pool.h"

#include <iterator>
#include <limits>
#include <utility>

namespace synod {

FairPool::FairPool(int threads, size_t max_queued)
    : slots_(max_queued), threads_(threads, std::numeric_limits<size_t>::max()) {}

bool FairPool::Post(const ClientId& client, std::function<void()> work) {
  {
    absl::MutexLock lock(&mutex_);
    if (!slots_.Acquire(client)) return false;
    Group* group = &root_;
    for (const uint64_t key : client.groups()) {
      std::unique_ptr<Group>& member = group->members[key];
      if (member == nullptr) {
        member = std::make_unique<Group>();
        group->rotation.push_back(key);
        group->newcomer = std::prev(group->rotation.end());
      }
      group = member.get();
    }
    group->tasks.push_back({client, std::move(work)});
  }
  return threads_.Post([this] { RunNext(); });
}

// Every other turn is taken from the back of the rotation, starting at the member that joined last.
// Otherwise a burst from many connections of one principal would delay a connection that arrives
// near its end until the whole burst has been served.
FairPool::Task FairPool::Group::Pop() {
  if (!tasks.empty()) {
    Task task = std::move(tasks.front());
    tasks.pop_front();
    return task;
  }
  served_newcomer = newcomer.has_value() && !served_newcomer;
  const auto next = served_newcomer ? *newcomer : rotation.begin();
  if (next == newcomer) {
    newcomer = next == rotation.begin() ? std::nullopt : std::make_optional(std::prev(next));
  }
  const auto member = members.find(*next);
  Task task = member->second->Pop();
  if (member->second->empty()) {
    members.erase(member);
    rotation.erase(next);
  } else {
    rotation.splice(rotation.end(), rotation, next);
  }
  return task;
}

void FairPool::RunNext() {
  Task task;
  {
    absl::MutexLock lock(&mutex_);
    task = root_.Pop();
    slots_.Release(task.client);
  }
  task.work();
}

}  // namespace synod
