#include "services/storage/read_watch.h"

#include <algorithm>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"

namespace synod::storage {
namespace {

struct Reader;

struct Registry {
  absl::Mutex mutex;
  std::vector<Reader*> readers ABSL_GUARDED_BY(mutex);
};

Registry& GetRegistry() {
  static auto& registry = *new Registry;  // RocksDB's threads outlive main().
  return registry;
}

struct Reader {
  Reader() {
    Registry& registry = GetRegistry();
    const absl::MutexLock lock(&registry.mutex);
    registry.readers.push_back(this);
  }
  ~Reader() {
    Registry& registry = GetRegistry();
    const absl::MutexLock lock(&registry.mutex);
    std::erase(registry.readers, this);
  }

  std::atomic<uint64_t> counter{0};  // Odd during a read.
  // Guarded by the registry's mutex.
  uint64_t observed_counter = 0;
  MonotonicTime observed_since;
};

}  // namespace

void WatchedRead::RegisterThread() {
  thread_local Reader reader;
  counter_ = &reader.counter;
}

absl::Duration ObserveOldestRead(MonotonicTime now) {
  Registry& registry = GetRegistry();
  const absl::MutexLock lock(&registry.mutex);
  absl::Duration oldest;
  for (Reader* reader : registry.readers) {
    const uint64_t counter = reader->counter.load(std::memory_order_relaxed);
    if (counter % 2 == 0) continue;
    if (reader->observed_counter != counter) reader->observed_since = now;
    reader->observed_counter = counter;
    oldest = std::max(oldest, now - reader->observed_since);
  }
  return oldest;
}

}  // namespace synod::storage
