// Fuzzes the decoder for state machine commands, which are read from the Paxos log or received from
// peers. All nodes must decode a command identically. This target checks that every decoded command
// survives being encoded and decoded again.
#include "common/base/check.h"
#include "services/store/kv/command/command.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace commands {

void Run(absl::string_view input) {
  const auto command = kv::DecodeCommand(input);
  SYNOD_CHECK(kv::IsDecodable(input) == command.ok());
  if (!command.ok()) return;
  // The re-encoded command may differ from the input, because the decoder skips unknown header
  // fields.
  const std::string bytes = kv::EncodeCommand(command->request, command->header);
  SYNOD_CHECK(bytes.size() <= input.size());
  const auto decoded = kv::DecodeCommand(bytes);
  SYNOD_CHECK(decoded.ok() && decoded->header == command->header);
  SYNOD_CHECK(kv::EncodeCommand(decoded->request, decoded->header) == bytes);
}

std::vector<std::string> Seeds() {
  const kv::RangeRequest range{.key = "a", .range_end = "b", .limit = 1, .revision = 300};
  const kv::PutRequest put{.key = "a", .value = "value", .lease = -1, .prev_kv = true};
  const kv::DeleteRangeRequest delete_range{.key = "a", .range_end = "b"};
  const kv::TxnRequest nested_txn{.success = {put}};
  const kv::TxnRequest txn{.compare = {{.key = "a", .number = 7}, {.key = "b", .value = "v"}},
                           .success = {range, put, nested_txn},
                           .failure = {delete_range}};
  const kv::CommandHeader header{.request_id = "id", .ballot_round = 3, .ballot_node = NodeId(1)};
  return {
      kv::EncodeCommand(put),
      kv::EncodeCommand(delete_range, header),
      kv::EncodeCommand(txn, header),
      kv::EncodeCommand(kv::CompactRequest{.revision = 1 << 20}),
      kv::EncodeCommand(kv::AlarmRequest{.alarm = {NodeId(1), kv::AlarmType::kNoSpace}}),
      kv::EncodeCommand(kv::RaiseClusterVersionRequest{kv::kNewestClusterVersion}),
      kv::EncodeCommand(kv::ExtendLoginRequest{"u", 2, 3, 1}, {.allowance = 9}),
      kv::EncodeCommand(kv::ShardRequest{"command"}, {.lease_grants = {{7, 1}}}),
      kv::EncodeCommand(kv::TxnRequest{.compare = {{.key = "a", .range_end = "z"}}},
                        {.allowance = 9, .value_checks = {{1, {{0, "k"}}}}}),
      kv::EncodeCommand(kv::StandbyRequest{.changes = {{{"k", "v"}, 2, 2, 1}}, .leases = {{7, 9}}}),
      kv::EncodeCommand(kv::BalancerRecordsRequest{1, {{"a", "b"}}}, {.ballot_round = 1}),
      kv::EncodeCommand(kv::MarkTimeRequest{{1, 20, 1, 10}, {3}}, {.ballot_round = 1}),
      kv::EncodeCommand(kv::RecordBackupRequest{{.unix_time_ms = 1, .revision = 2}}),
  };
}

}  // namespace commands

const Target kCommands{"commands", commands::Run, commands::Seeds};

}  // namespace synod::fuzz
