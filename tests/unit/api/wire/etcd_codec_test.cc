// Checks that the hand-written encoder produces the same bytes as protobuf.
#include "services/api/wire/etcd_codec.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "etcd/watch.pb.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::api {
namespace {

TEST(EtcdCodecTest, AppendKeyValueMatchesProtobufEncoding) {
  kv::RangeResponse response;
  for (const size_t size : {0, 1, 127, 128, 16383, 16384, 3000000}) {
    for (const int64_t number : {int64_t{0}, int64_t{1}, int64_t{128}, INT64_MAX, int64_t{-1}}) {
      response.kvs.push_back({.key = std::string(size / 2, '\xff'),
                              .value = std::string(size, '\0'),
                              .create_revision = number,
                              .mod_revision = number / 2,
                              .version = number / 3,
                              .lease = -number});
    }
  }
  std::string encoded_bytes;
  for (const kv::KeyValue& kv : response.kvs) {
    AppendKeyValue(etcdserverpb::RangeResponse::kKvsFieldNumber,
                   {kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease},
                   encoded_bytes);
  }
  etcdserverpb::RangeResponse proto_response;
  ToProto(std::move(response), proto_response);
  EXPECT_TRUE(encoded_bytes == proto_response.SerializeAsString());
}

TEST(EtcdCodecTest, EncodeEventMatchesProtobufEncoding) {
  for (const size_t size : {0, 1, 127, 128, 16384}) {
    const std::string value(size, 'v');
    const kv::KeyValueView pair{"key", value, 2, 300, 4, -5};
    const kv::KeyValueView tombstone{.key = "key", .mod_revision = 301};
    for (const kv::Change& change : {kv::Change{false, pair}, kv::Change{false, pair, pair},
                                     kv::Change{true, tombstone, pair}}) {
      for (const bool with_prev_kv : {false, true}) {
        etcdserverpb::WatchResponse response;
        mvccpb::Event& event = *response.add_events();
        if (change.deleted) event.set_type(mvccpb::Event::DELETE);
        ToProto(kv::ToKeyValue(change.kv), *event.mutable_kv());
        if (with_prev_kv && change.prev_kv) ToProto(kv::ToKeyValue(pair), *event.mutable_prev_kv());
        EXPECT_EQ(EncodeEvent(change, with_prev_kv), response.SerializeAsString());
      }
    }
  }
}

}  // namespace
}  // namespace synod::api
