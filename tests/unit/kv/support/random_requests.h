// Generates random valid requests over a small key space, so that requests often conflict.
#ifndef SYNOD_TESTS_UNIT_KV_SUPPORT_RANDOM_REQUESTS_H_
#define SYNOD_TESTS_UNIT_KV_SUPPORT_RANDOM_REQUESTS_H_

#include <string>

#include "common/base/random.h"
#include "services/kv/types.h"

namespace synod::kv {

class RandomRequests {
 public:
  // Maximum lease ID.
  static constexpr int64_t kLeases = 3;

  explicit RandomRequests(Random random) : random_(random) {}

  // `newest` is the current revision. Generated revisions may fall slightly outside the valid
  // range.
  Request Command(Revision newest);
  RangeRequest Range(Revision newest);
  TxnRequest ReadOnlyTxn(Revision newest);

 private:
  std::string Key();
  std::string RangeEnd();
  int64_t Lease();
  Revision AnyRevision(Revision newest);
  PutRequest Put();
  DeleteRangeRequest DeleteRange();
  AlarmRequest Alarm();
  Request LeaseChange();
  Compare RandomCompare(Revision newest);
  Operation RandomOperation(Revision newest, int depth, bool writes);
  TxnRequest Txn(Revision newest, int depth, bool writes);

  Random random_;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_KV_SUPPORT_RANDOM_REQUESTS_H_
