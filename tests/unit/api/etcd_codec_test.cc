// Checks that the hand-written encoder produces the same bytes as protobuf.
#include "services/api/etcd/etcd_codec.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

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
    AppendKeyValue({kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease},
                   encoded_bytes);
  }
  etcdserverpb::RangeResponse proto_response;
  ToProto(std::move(response), proto_response);
  EXPECT_TRUE(encoded_bytes == proto_response.SerializeAsString());
}

}  // namespace
}  // namespace synod::api
