// A reference model of the deduplication table (services/kv/dedup/table.h), for the simulator's
// clients: one anonymous principal, no sessions, and no response that is too large to store.
//
// Thread-safety: a value.
#ifndef SYNOD_TESTS_SIM_CHECKS_REQUEST_ID_MODEL_H_
#define SYNOD_TESTS_SIM_CHECKS_REQUEST_ID_MODEL_H_

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "services/kv/types.h"

namespace synod::sim {

class RequestIdModel {
 public:
  explicit RequestIdModel(const kv::DedupLimits& limits) : limits_(limits) {}

  // Returns the result of a write that must not execute at `revision`, or nullopt if it may.
  std::optional<kv::Result> Find(const std::string& request_id, kv::Revision revision) const;

  // Records a successful write, and evicts. Returns the revision of the write, which is one above
  // that of `result` if the store must advance by an empty revision.
  kv::Revision Record(const std::string& request_id, kv::Result result);

 private:
  using Key = std::pair<kv::Revision, std::string>;  // the revision in an ID, and the whole ID
  static Key KeyOf(const std::string& request_id);

  kv::DedupLimits limits_;
  std::map<Key, kv::Result> results_;
  kv::Revision horizon_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_REQUEST_ID_MODEL_H_
