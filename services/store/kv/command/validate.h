// Request validation that does not depend on the store. Performs the same checks as etcd
// (v3rpc/key.go), in the same order. All functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_VALIDATE_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_VALIDATE_H_

#include "services/store/kv/model/types.h"

namespace synod::kv {

Error Validate(const RangeRequest& request);
Error Validate(const PutRequest& request);
Error Validate(const DeleteRangeRequest& request);

// Each of the compare, success, and failure lists may have up to `max_ops` elements. For a nested
// transaction, the limit is the parent's limit minus the length of the parent's longest list. A
// branch, together with its nested transactions, must not put a key twice, and must not both put
// and delete a key. Unlike etcd, this function also returns kTooManyOps if transactions are nested
// deeper than kMaxTxnDepth.
Error Validate(const TxnRequest& request, int max_ops);

// Returns true if neither branch contains a put or a delete at any depth.
bool IsReadOnly(const TxnRequest& request);

// Returns true if the transaction is read-only and every range in it is serializable.
bool IsSerializable(const TxnRequest& request);

// Returns true if the read accesses only a few individual keys, so that it is fast regardless of
// the contents of the store.
bool IsPointRead(const RangeRequest& request);
bool IsPointRead(const TxnRequest& request);

// Maximum size of a key. The store bounds the work of a request by limiting how many keys it
// touches. That bound would be meaningless if keys could be arbitrarily large. etcd has no such
// limit.
inline constexpr size_t kMaxKeyBytes = 8 << 10;
// Returns the length of the longest key that the request puts, including in nested transactions.
// Returns 0 if there are no puts.
size_t MaxPutKeyBytes(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_VALIDATE_H_
