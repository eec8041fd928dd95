// A reference model of the deduplication table (services/store/kv/dedup/table.h). It covers only
// what the simulator's clients use. All clients are anonymous, and every response is small enough
// to be stored. For sessions, see session_model.h.
//
// This class is a thread-compatible value type.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_REQUEST_ID_MODEL_H_
#define SYNOD_TESTS_SUPPORT_MODEL_REQUEST_ID_MODEL_H_

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "services/store/kv/model/types.h"

namespace synod::kv {

class RequestIdModel {
 public:
  explicit RequestIdModel(const DedupLimits& limits) : limits_(limits) {}

  // Returns the stored result if the write has already been executed. Returns a kRequestIdTooOld
  // error if that result may have been evicted. Returns nullopt if the write should be executed.
  // `revision` is the current revision of the store.
  std::optional<Result> Find(const std::string& request_id, Revision revision) const;

  // Records a successful write and evicts old entries. Returns the revision of the write, normally
  // `result.revision`. Every request ID has the form "REVISION/NAME". When too many IDs have the
  // revision prefix `result.revision`, the store must advance to the next revision, even for a
  // write that changes no key. This method then returns `result.revision` + 1.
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
