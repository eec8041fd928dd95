// Tests the command encoding. Each request has exactly one valid encoding, and the decoder rejects
// all other input.
#include "services/store/kv/command/command.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/base/random.h"
#include "tests/unit/store/kv/support/random_requests.h"

namespace synod::kv {
namespace {

// Checks that `request` survives encoding and decoding. Different requests never have the same
// encoding, so it is enough to compare the encoded bytes.
void ExpectRoundTrip(const Request& request) {
  const std::string bytes = EncodeCommand(request);
  const absl::StatusOr<Command> decoded = DecodeCommand(bytes);
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(EncodeCommand(decoded->request, decoded->header), bytes);
}

TEST(PeekKeyTest, FindsKeyOfPutAndOfFirstComparison) {
  const std::string put = EncodeCommand(PutRequest{.key = "a"}, {.request_id = "id"});
  EXPECT_EQ(PeekKey(put), "a");
  EXPECT_EQ(PeekKey(EncodeCommand(TxnRequest{.compare = {{.key = "b"}}})), "b");
  EXPECT_EQ(PeekKey(EncodeCommand(TxnRequest{.success = {PutRequest{.key = "c"}}})), "");
  EXPECT_EQ(PeekKey(EncodeCommand(CompactRequest{.revision = 5})), "");
  for (size_t size = 0; size < put.find('a'); ++size) EXPECT_EQ(PeekKey(put.substr(0, size)), "");
}

TxnRequest NestedTxn(int depth) {
  TxnRequest txn;
  if (depth > 1) txn.success.emplace_back(NestedTxn(depth - 1));
  return txn;
}

std::vector<std::string> RandomCommands(uint64_t seed, int count) {
  RandomRequests requests((Random(seed)));
  std::vector<std::string> commands;
  for (int i = 0; i < count; ++i) commands.push_back(EncodeCommand(requests.Command(50)));
  return commands;
}

TEST(CommandTest, PutEncodingIsStable) {
  // These bytes are stored in the log. Any change requires a new format version (the first byte).
  const PutRequest put{.key = "k", .value = "vw", .lease = 300, .ignore_lease = true};
  EXPECT_EQ(EncodeCommand(put), std::string("\x04\x01"      // format, kind
                                            "\x01\0\0\0k"   // key
                                            "\x02\0\0\0vw"  // value
                                            "\xac\x02"      // lease
                                            "\0\0\x01",     // prev_kv, ignore_value, ignore_lease
                                            18));
}

TEST(CommandTest, AllFieldsRoundTrip) {
  const std::string binary_data("\0\xff\n", 3);
  const RangeRequest range{.key = binary_data,
                           .range_end = "e",
                           .limit = -1,
                           .revision = INT64_MAX,
                           .sort_order = SortOrder::kDescend,
                           .sort_target = SortTarget::kValue,
                           .serializable = true,
                           .keys_only = false,
                           .count_only = true,
                           .min_mod_revision = 127,
                           .max_mod_revision = 128,
                           .min_create_revision = INT64_MIN,
                           .max_create_revision = 16384};
  TxnRequest txn;
  txn.compare.push_back({.result = CompareResult::kNotEqual,
                         .target = CompareTarget::kLease,
                         .key = binary_data,
                         .range_end = binary_data,
                         .number = -7,
                         .value = binary_data});
  txn.success = {range, PutRequest{.key = "p", .value = binary_data, .prev_kv = true}};
  txn.failure = {DeleteRangeRequest{.key = "d", .range_end = "e", .prev_kv = true}, TxnRequest()};

  const auto decoded = DecodeCommand(EncodeCommand(txn));
  ASSERT_TRUE(decoded.ok());
  const auto& decoded_txn = std::get<TxnRequest>(decoded->request);
  EXPECT_EQ(decoded_txn.compare[0].number, -7);
  EXPECT_EQ(decoded_txn.compare[0].value, binary_data);
  EXPECT_EQ(decoded_txn.compare[0].target, CompareTarget::kLease);
  const auto& decoded_range = std::get<RangeRequest>(decoded_txn.success[0]);
  EXPECT_EQ(decoded_range.key, binary_data);
  EXPECT_EQ(decoded_range.limit, -1);
  EXPECT_EQ(decoded_range.revision, INT64_MAX);
  EXPECT_EQ(decoded_range.min_create_revision, INT64_MIN);
  EXPECT_EQ(decoded_range.max_create_revision, 16384);
  EXPECT_EQ(decoded_range.sort_target, SortTarget::kValue);
  EXPECT_TRUE(decoded_range.serializable && !decoded_range.keys_only && decoded_range.count_only);
  EXPECT_TRUE(std::get<PutRequest>(decoded_txn.success[1]).prev_kv);
  EXPECT_EQ(std::get<DeleteRangeRequest>(decoded_txn.failure[0]).range_end, "e");
  EXPECT_TRUE(std::holds_alternative<TxnRequest>(decoded_txn.failure[1]));
}

TEST(CommandTest, HeaderPrecedesRequest) {
  const PutRequest put{.key = "k"};
  const std::string without_header = EncodeCommand(put);
  const std::string with_request_id = EncodeCommand(put, {.request_id = "id"});
  EXPECT_EQ(with_request_id,
            "\x04" + std::string("\x81\x02\0\0\0id", 7) + without_header.substr(1));
  EXPECT_EQ(DecodeCommand(with_request_id)->header.request_id, "id");
  const CommandHeader full_header{.request_id = "id",
                                  .ballot_round = 5,
                                  .ballot_node = NodeId(3),
                                  .principal = {"alice", 7},
                                  .member = NodeId(4),
                                  .session = SessionWrite{1, -2, 4, 3},
                                  .client_hash = 200};
  EXPECT_EQ(DecodeCommand(EncodeCommand(put, full_header))->header, full_header);

  // The decoder ignores unknown header fields, which a later release may add.
  const std::string unknown_field("\xff\x01\0\0\0x", 6);
  const auto decoded =
      DecodeCommand(with_request_id.substr(0, 8) + unknown_field + without_header.substr(1));
  ASSERT_TRUE(decoded.ok());
  EXPECT_EQ(EncodeCommand(decoded->request, decoded->header), with_request_id);

  const std::string field = with_request_id.substr(1, 7);
  EXPECT_FALSE(DecodeCommand("\x04" + field + field + without_header.substr(1)).ok())
      << "duplicate field";
  EXPECT_FALSE(DecodeCommand("\x04" + unknown_field + field + without_header.substr(1)).ok())
      << "fields out of order";
  EXPECT_FALSE(
      DecodeCommand("\x04" + std::string("\x81\0\0\0\0", 5) + without_header.substr(1)).ok())
      << "empty field";
}

TEST(CommandTest, AllAuthChangesRoundTrip) {
  const std::string binary_data("\0\xff\n", 3);
  const AuthChange changes[] = {
      EnableAuth{binary_data},
      DisableAuth(),
      AddUser{"u", binary_data, true},
      DeleteUser{binary_data},
      ChangePassword{"u", binary_data},
      GrantRole{"u", binary_data},
      RevokeRole{"u", binary_data},
      AddRole{binary_data},
      DeleteRole{binary_data},
      GrantPermission{"r", {PermissionType::kReadWrite, binary_data, "e"}},
      RevokePermission{"r", binary_data, "e"},
      InitTokenKey{binary_data}};
  static_assert(std::size(changes) == std::variant_size_v<AuthChange>);
  for (const AuthChange& change : changes) {
    ExpectRoundTrip(AuthRequest{change});
    const auto decoded = DecodeCommand(EncodeCommand(AuthRequest{change}));
    EXPECT_EQ(std::get<AuthRequest>(decoded->request).change.index(), change.index());
  }
}

TEST(CommandTest, RandomRequestsRoundTrip) {
  RandomRequests requests((Random(1)));
  for (int i = 0; i < 2000; ++i) ExpectRoundTrip(requests.Command(1000));
}

TEST(CommandTest, LimitsTxnNestingDepth) {
  EXPECT_TRUE(DecodeCommand(EncodeCommand(NestedTxn(kMaxTxnDepth))).ok());
  EXPECT_FALSE(DecodeCommand(EncodeCommand(NestedTxn(kMaxTxnDepth + 1))).ok());
  EXPECT_FALSE(DecodeCommand(EncodeCommand(NestedTxn(500))).ok());
}

TEST(CommandTest, RejectsTruncatedInputAndTrailingBytes) {
  for (const std::string& command : RandomCommands(2, 100)) {
    for (size_t size = 0; size < command.size(); ++size) {
      EXPECT_FALSE(DecodeCommand(absl::string_view(command).substr(0, size)).ok());
    }
    EXPECT_FALSE(DecodeCommand(command + '\0').ok());
  }
}

TEST(CommandTest, RejectsNonCanonicalEncodings) {
  const std::string put = EncodeCommand(PutRequest{.key = "k"});
  const auto is_decodable_with_byte = [&](size_t offset, char byte) {
    std::string bytes = put;
    bytes[offset] = byte;
    return DecodeCommand(bytes).ok();
  };
  EXPECT_TRUE(is_decodable_with_byte(0, 4));
  EXPECT_FALSE(is_decodable_with_byte(0, 3)) << "older format";
  EXPECT_FALSE(is_decodable_with_byte(0, 5)) << "newer format";
  EXPECT_FALSE(is_decodable_with_byte(1, 0)) << "invalid kind";
  EXPECT_FALSE(is_decodable_with_byte(1, 5)) << "a range is not a top-level request";
  EXPECT_FALSE(is_decodable_with_byte(1, 11)) << "an auth change is not a top-level request";
  EXPECT_FALSE(is_decodable_with_byte(1, 99)) << "unknown kind";
  EXPECT_FALSE(is_decodable_with_byte(put.size() - 1, 2)) << "not a boolean";
  EXPECT_FALSE(is_decodable_with_byte(2, '\x7f')) << "length exceeds the input";
  const std::string compact("\x04\x04", 2);  // format 4, kind 4 (CompactRequest)
  EXPECT_TRUE(DecodeCommand(compact + std::string("\x05\0", 2)).ok());
  EXPECT_FALSE(DecodeCommand(compact + std::string("\x85\0\0", 3)).ok()) << "overlong varint";
  EXPECT_FALSE(DecodeCommand(compact + std::string(9, '\xff') + std::string("\x02\0", 2)).ok())
      << "more than 64 bits";
}

TEST(CommandTest, CorruptedCommandEitherFailsToDecodeOrRoundTrips) {
  Random random(3);
  for (const std::string& command : RandomCommands(4, 3000)) {
    std::string bytes = command;
    for (uint64_t i = 1 + random.Below(3); i > 0; --i) {
      bytes[random.Below(bytes.size())] = static_cast<char>(random.Next());
    }
    const auto decoded = DecodeCommand(bytes);
    EXPECT_EQ(IsDecodable(bytes), decoded.ok());
    if (decoded.ok()) {
      EXPECT_EQ(EncodeCommand(decoded->request, decoded->header), bytes);
    }
  }
}

TEST(CommandTest, RandomInputEitherFailsToDecodeOrRoundTrips) {
  Random random(5);
  for (int i = 0; i < 20000; ++i) {
    std::string bytes("\x04", 1);
    for (uint64_t size = random.Below(40); size > 0; --size) {
      bytes += static_cast<char>(random.Chance(0.7) ? random.Below(4) : random.Next());
    }
    const auto decoded = DecodeCommand(bytes);
    if (decoded.ok()) {
      EXPECT_EQ(EncodeCommand(decoded->request, decoded->header), bytes);
    }
  }
}

}  // namespace
}  // namespace synod::kv
