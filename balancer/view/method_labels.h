// Maps request paths to a bounded set of metric labels.
//
// The methods of a Synod cluster have fixed IDs. In generic mode, a method gets an ID once a
// backend has proved that the method exists, so that a client cannot fill the set with invented
// paths. All remaining calls share the label "other".
#ifndef SYNOD_BALANCER_VIEW_METHOD_LABELS_H_
#define SYNOD_BALANCER_VIEW_METHOD_LABELS_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "common/etcd/methods.h"

namespace synod::balancer {

// The IDs below kFirstGeneric are the values of etcd::Method.
enum class MethodId : uint8_t { kFirstGeneric = 127, kOther = 255 };
inline constexpr size_t kMethodIdCount = 256;

// Returns the method of a Synod cluster that has this ID, or null.
const etcd::MethodInfo* FindClusterMethod(MethodId id);

// Returns a label such as "etcdserverpb.KV/Range". `generic_paths` is from GenericMethods::paths().
// Returns an empty string if the ID was assigned after that call.
absl::string_view MethodLabel(MethodId id, const std::vector<std::string>& generic_paths);

// The methods that have an ID in generic mode. Thread-safe.
class GenericMethods {
 public:
  static constexpr size_t kMaxMethods =
      static_cast<size_t>(MethodId::kOther) - static_cast<size_t>(MethodId::kFirstGeneric);

  // One thread's copy of the IDs, which avoids locking for known methods.
  using Cache = absl::flat_hash_map<std::string, MethodId>;

  // Returns the ID of `path`. If the path has none, assigns one if `exists` is true, the path is
  // well formed, and an ID is free. Otherwise returns kOther.
  MethodId Find(absl::string_view path, bool exists, Cache& cache);

  // Returns the paths in the order of their IDs.
  std::vector<std::string> paths() const;

 private:
  mutable absl::Mutex mutex_;
  std::vector<std::string> paths_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_METHOD_LABELS_H_
