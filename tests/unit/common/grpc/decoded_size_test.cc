#include "common/grpc/decoded_size.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "etcd/kv.pb.h"
#include "etcd/watch.pb.h"

namespace synod {
namespace {

constexpr size_t kUnlimitedOverhead = 1 << 30;

std::optional<size_t> TxnOverhead(const std::string& serialized,
                                  size_t limit = kUnlimitedOverhead) {
  return DecodingOverhead(*etcdserverpb::TxnRequest::descriptor(), serialized, limit);
}

template <class Message>
void ExpectOverheadIsUpperBound(const Message& original) {
  const std::string serialized = original.SerializeAsString();
  Message parsed;
  ASSERT_TRUE(parsed.ParseFromString(serialized));
  const auto overhead = DecodingOverhead(*Message::descriptor(), serialized, kUnlimitedOverhead);
  ASSERT_TRUE(overhead.has_value());
  EXPECT_GE(serialized.size() + *overhead, parsed.SpaceUsedLong() - sizeof(Message));
}

TEST(DecodingOverheadTest, IsUpperBoundOnParsedMessageMemory) {
  etcdserverpb::TxnRequest nested_txn;
  etcdserverpb::TxnRequest txn_with_unknown_fields;
  etcdserverpb::WatchRequest watch_with_packed_field;
  for (int i = 0; i < 1025; ++i) {
    nested_txn.add_compare();
    nested_txn.add_success()->mutable_request_txn()->add_failure()->mutable_request_range();
    auto* fields =
        txn_with_unknown_fields.GetReflection()->MutableUnknownFields(&txn_with_unknown_fields);
    fields->AddLengthDelimited(9, "");
    fields->AddGroup(1)->AddLengthDelimited(2, "not a message");
    watch_with_packed_field.mutable_create_request()->add_filters(
        etcdserverpb::WatchCreateRequest::NODELETE);
  }
  ExpectOverheadIsUpperBound(nested_txn);
  ExpectOverheadIsUpperBound(txn_with_unknown_fields);
  ExpectOverheadIsUpperBound(watch_with_packed_field);
}

TEST(DecodingOverheadTest, IsIndependentOfValueSize) {
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_value(std::string(1 << 20, '\n'));
  EXPECT_LT(TxnOverhead(txn.SerializeAsString()).value(), 1024u);
  EXPECT_EQ(TxnOverhead(""), 0u);
}

TEST(DecodingOverheadTest, StopsCountingOnceOverheadExceedsLimit) {
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 1000; ++i) txn.add_compare();
  const size_t overhead = TxnOverhead(txn.SerializeAsString(), 1000).value();
  EXPECT_GT(overhead, 1000u);
  EXPECT_LT(overhead, 2000u);
}

TEST(DecodingOverheadTest, RejectsMalformedAndDeeplyNestedMessages) {
  for (const std::string& serialized :
       {std::string("\x0a\x05"), std::string("\x0a\xff\xff\xff\xff\x0f"), std::string(1, '\0'),
        std::string("\x0b"), std::string("\x0c"), std::string("\x0f"), std::string("\x0a\x01\x08"),
        std::string(1000, '\x0b') + std::string(1000, '\x0c')}) {
    EXPECT_EQ(TxnOverhead(serialized), std::nullopt) << ::testing::PrintToString(serialized);
  }
}

}  // namespace
}  // namespace synod
