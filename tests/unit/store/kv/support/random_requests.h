// Generates random valid requests over a small key space, so that requests often conflict.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_RANDOM_REQUESTS_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_RANDOM_REQUESTS_H_

#include <string>

#include "common/base/random.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

class RandomRequests {
 public:
  static constexpr int64_t kMaxLeaseId = 3;

  explicit RandomRequests(Random random) : random_(random) {}

  // `current_revision` is the store's revision. Some generated requests deliberately use an invalid
  // revision, such as one slightly above `current_revision`.
  Request Command(Revision current_revision);
  RangeRequest Range(Revision current_revision);
  TxnRequest ReadOnlyTxn(Revision current_revision);

 private:
  std::string Key();
  std::string RangeEnd();
  int64_t Lease();
  Revision RandomRevision(Revision current_revision);
  PutRequest Put();
  DeleteRangeRequest DeleteRange();
  AlarmRequest Alarm();
  Request LeaseChange();
  Compare RandomCompare(Revision current_revision);
  Operation RandomOperation(Revision current_revision, int depth, bool allow_writes);
  TxnRequest Txn(Revision current_revision, int depth, bool allow_writes);

  Random random_;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_RANDOM_REQUESTS_H_
