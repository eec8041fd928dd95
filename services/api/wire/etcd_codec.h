// Conversions between etcd's protobuf messages and the state machine's requests and responses.
//
// Validation is left to kv/command/validate.h. Unknown enum values are converted to values that
// fail validation. Transactions are the exception: they are partly validated during conversion (see
// below).
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_WIRE_ETCD_CODEC_H_
#define SYNOD_SERVICES_API_WIRE_ETCD_CODEC_H_

#include <string>

#include "absl/status/status.h"
#include "etcd/kv.pb.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"

namespace synod::api {

kv::RangeRequest FromProto(const etcdserverpb::RangeRequest& in);
kv::PutRequest FromProto(const etcdserverpb::PutRequest& in);
kv::DeleteRangeRequest FromProto(const etcdserverpb::DeleteRangeRequest& in);

// Converts a transaction. Returns the first error found. The order of the checks and the error
// messages match etcd's (checkTxnRequest in v3rpc/key.go). A transaction with more than `max_ops`
// operations is rejected before any memory is allocated for its operations. Empty operations and
// operations that fail kv::Validate() are also rejected. A comparison of an unknown kind is
// rejected with InvalidArgument, whereas etcd evaluates such a comparison as true. To detect
// overlapping writes, the caller must pass the result to kv::Validate().
absl::Status FromProto(const etcdserverpb::TxnRequest& in, int max_ops, kv::TxnRequest& out);

// These functions move the strings out of `in`. They do not set the top-level response header.
void ToProto(kv::KeyValue in, mvccpb::KeyValue& out);
void ToProto(kv::RangeResponse in, etcdserverpb::RangeResponse& out);
void ToProto(kv::PutResponse in, etcdserverpb::PutResponse& out);
void ToProto(kv::DeleteRangeResponse in, etcdserverpb::DeleteRangeResponse& out);

// Appends a key-value pair to an encoded message as field number `field`, which must be below 16.
void AppendKeyValue(int field, const kv::KeyValueView& pair, std::string& message);
// Returns the number of bytes that AppendKeyValue() appends if the value has `value_bytes` bytes.
size_t EncodedKeyValueSize(const kv::KeyValueView& pair, size_t value_bytes);
// Returns the tag and the length that precede a nested message of `message_bytes` bytes.
std::string MessageFieldPrefix(int field, size_t message_bytes);

// Encodes an event as a partial WatchResponse that can be concatenated with others.
std::string EncodeEvent(const kv::Change& change, bool with_prev_kv);

// `revision` is the store revision after the transaction. As in etcd, the header of a nested
// response contains only the revision at which that operation ran.
void ToProto(kv::TxnResponse in, kv::Revision revision, etcdserverpb::TxnResponse& out);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WIRE_ETCD_CODEC_H_
