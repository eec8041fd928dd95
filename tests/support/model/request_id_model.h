// A reference model of the deduplication table (services/kv/dedup/table.h). It covers only what the
// simulator's clients use: one anonymous principal, no sessions, and no responses that are too
// large to store.
//
// This class is a thread-compatible value type.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_REQUEST_ID_MODEL_H_
#define SYNOD_TESTS_SUPPORT_MODEL_REQUEST_ID_MODEL_H_

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "services/kv/model/types.h"

namespace synod::kv {

class RequestIdModel {
 public:
  explicit RequestIdModel(const DedupLimits& limits) : limits_(limits) {}

  // Returns the stored result or a rejection if the write must not execute at `revision`, and
  // nullopt otherwise.
  std::optional<Result> Find(const std::string& request_id, Revision revision) const;

  // Records a successful write and evicts old entries. Returns the revision of the write, which is
  // `result.revision` + 1 if the store must advance by an empty revision.
  Revision Record(const std::string& request_id, Result result);

 private:
  using Key = std::pair<Revision, std::string>;  // The ID's revision prefix and the full ID.
  static Key KeyOf(const std::string& request_id);

  DedupLimits limits_;
  std::map<Key, Result> results_;
  Revision max_evicted_revision_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_REQUEST_ID_MODEL_H_
