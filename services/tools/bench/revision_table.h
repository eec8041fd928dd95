// The latest known mod_revision of each key of a dataset. In the Kubernetes load, the writers share
// one table that follows their responses. Each watcher has a copy that follows its events, which
// reveals any missing, repeated or reordered event.
//
// Thread-safe, except that only one thread may call RecordEvent().
#ifndef SYNOD_SERVICES_TOOLS_BENCH_REVISION_TABLE_H_
#define SYNOD_SERVICES_TOOLS_BENCH_REVISION_TABLE_H_

#include <atomic>
#include <cstdint>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/tools/bench/client.h"
#include "services/tools/bench/workload.h"

namespace mvccpb {
class Event;
}

namespace synod::bench {

class RevisionTable {
 public:
  // All keys start at revision 0, which stands for a key that does not exist.
  explicit RevisionTable(const Dataset& dataset);
  RevisionTable(const RevisionTable& other);

  // Reads the revisions of all keys from one revision of the store, which becomes latest().
  absl::Status List(const BlockingClient& client);

  const Dataset& dataset() const { return dataset_; }
  // `key` must be the number of a key in the dataset.
  int64_t Get(int64_t key) const { return revisions_[IndexOf(key)]; }
  // Returns the highest revision that has been listed or recorded.
  int64_t latest() const { return latest_; }

  // Records the response body of an update of `key`. Returns true if the update succeeded, false
  // after a conflict, and DataLoss if the body is malformed.
  absl::StatusOr<bool> RecordUpdate(int64_t key, absl::string_view body);
  // Records a watch event. Returns DataLoss if the event is out of order, or if its prev_kv is not
  // the last recorded version of the key.
  absl::Status RecordEvent(const mvccpb::Event& event);

  // Returns the number of keys for which `other` has a higher revision.
  uint64_t CountKeysBehind(const RevisionTable& other) const;

 private:
  size_t IndexOf(int64_t key) const { return static_cast<size_t>(key - dataset_.first_key); }
  void Record(int64_t key, int64_t revision);

  const Dataset dataset_;
  std::vector<std::atomic<int64_t>> revisions_;
  std::atomic<int64_t> latest_{0};
};

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_REVISION_TABLE_H_
