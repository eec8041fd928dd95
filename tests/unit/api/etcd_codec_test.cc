// Checks that the hand-written encoder produces the same bytes as protobuf.
#include "services/api/etcd/etcd_codec.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <string>

namespace synod::api {
namespace {

TEST(EtcdCodecTest, AppendPairMatchesProtobufEncoding) {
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
  std::string appended;
  for (const kv::KeyValue& kv : response.kvs) {
    AppendPair({kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease},
               appended);
  }
  etcdserverpb::RangeResponse translated;
  ToProto(std::move(response), translated);
  EXPECT_TRUE(appended == translated.SerializeAsString());
}

}  // namespace
}  // namespace synod::api
