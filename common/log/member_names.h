// Maps member IDs to the names under which the members appear in the log.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_COMMON_LOG_MEMBER_NAMES_H_
#define SYNOD_COMMON_LOG_MEMBER_NAMES_H_

#include <map>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/ids.h"

namespace synod {

class MemberNames {
 public:
  // Records the names of all current members. Empty names are ignored. The names of former members
  // are kept, up to a limit, because log lines refer to a member after its removal.
  void Update(const std::map<NodeId, std::string>& names);

  // Returns the name of the member, its hexadecimal ID if the name is unknown, or "none" for
  // NodeId().
  std::string NameOf(NodeId id) const;

 private:
  mutable absl::Mutex mutex_;
  std::map<NodeId, std::string> names_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_MEMBER_NAMES_H_
