// Tests that the etcdserverpb.KV service passes requests to the state machine and returns the
// results. Errors are compared as strings of the form "CODE message", where CODE is the numeric
// gRPC status code.
#include <gtest/gtest.h>

#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using grpc::StatusCode;

using KvServiceTest = ServedKvFixture;

TEST_F(KvServiceTest, PutAndRangeResponsesHaveAllHeaderFields) {
  pb::PutResponse put;
  ASSERT_EQ(Text(Put("k", "v1", &put)), "OK");
  EXPECT_EQ(put.header().cluster_id(), 0xc1u);
  EXPECT_EQ(put.header().member_id(), 0xa1u);
  EXPECT_EQ(put.header().revision(), 2);
  EXPECT_EQ(put.header().raft_term(), 7u);
  EXPECT_FALSE(put.has_prev_kv());

  pb::PutRequest overwrite_request;
  overwrite_request.set_key("k");
  overwrite_request.set_value("v2");
  overwrite_request.set_prev_kv(true);
  ASSERT_EQ(Text(Put(overwrite_request, &put)), "OK");
  EXPECT_EQ(put.prev_kv().value(), "v1");

  Context context;
  pb::RangeResponse range;
  ASSERT_EQ(Text(kv->Range(&context, PointReadRequest("k"), &range)), "OK");
  ASSERT_EQ(range.kvs_size(), 1);
  EXPECT_EQ(range.kvs(0).key(), "k");
  EXPECT_EQ(range.kvs(0).value(), "v2");
  EXPECT_EQ(range.kvs(0).create_revision(), 2);
  EXPECT_EQ(range.kvs(0).mod_revision(), 3);
  EXPECT_EQ(range.kvs(0).version(), 2);
  EXPECT_EQ(range.count(), 1);
  EXPECT_EQ(range.header().revision(), 3);
  EXPECT_EQ(range.header().member_id(), 0xa1u);
  EXPECT_EQ(context.trailer("synod-member"), "n1");
  EXPECT_EQ(context.trailer("synod-revision"), "3");
}

TEST_F(KvServiceTest, RangeHonorsAllOptions) {
  // These puts create revisions 2 to 5.
  for (const char* key : {"a", "b", "c", "d"}) ASSERT_TRUE(Put(key, key).ok());
  pb::RangeRequest request = PointReadRequest("a");
  request.set_range_end("z");
  request.set_limit(1);
  request.set_sort_order(pb::RangeRequest::DESCEND);
  request.set_sort_target(pb::RangeRequest::MOD);
  request.set_revision(4);
  request.set_keys_only(true);
  request.set_min_mod_revision(3);
  request.set_max_mod_revision(3);
  request.set_min_create_revision(2);
  request.set_max_create_revision(4);
  pb::RangeResponse response;
  ASSERT_EQ(Text(Range(request, &response)), "OK");
  ASSERT_EQ(response.kvs_size(), 1);
  EXPECT_EQ(response.kvs(0).key(), "b");
  EXPECT_EQ(response.kvs(0).value(), "");
  EXPECT_EQ(response.count(), 3);

  pb::RangeRequest count_request = PointReadRequest("a");
  count_request.set_range_end("z");
  count_request.set_count_only(true);
  response.Clear();
  ASSERT_EQ(Text(Range(count_request, &response)), "OK");
  EXPECT_EQ(response.count(), 4);
  EXPECT_EQ(response.kvs_size(), 0);
}

TEST_F(KvServiceTest, DeleteRangeAndCompact) {
  ASSERT_TRUE(Put("a", "1").ok());
  ASSERT_TRUE(Put("b", "2").ok());
  Context context;
  pb::DeleteRangeRequest request;
  request.set_key("a");
  request.set_range_end("z");
  request.set_prev_kv(true);
  pb::DeleteRangeResponse response;
  ASSERT_EQ(Text(kv->DeleteRange(&context, request, &response)), "OK");
  EXPECT_EQ(response.deleted(), 2);
  ASSERT_EQ(response.prev_kvs_size(), 2);
  EXPECT_EQ(response.prev_kvs(1).value(), "2");
  EXPECT_EQ(response.header().revision(), 4);

  const auto compact = [&](int64_t revision) {
    Context compact_context;
    pb::CompactionRequest compaction;
    compaction.set_revision(revision);
    pb::CompactionResponse unused;
    return Text(kv->Compact(&compact_context, compaction, &unused));
  };
  EXPECT_EQ(compact(3), "OK");
  EXPECT_EQ(compact(3), "11 etcdserver: mvcc: required revision has been compacted");
  EXPECT_EQ(compact(9), "11 etcdserver: mvcc: required revision is a future revision");
  pb::RangeRequest compacted_read_request = PointReadRequest("a");
  compacted_read_request.set_revision(2);
  EXPECT_EQ(Text(Range(compacted_read_request)),
            "11 etcdserver: mvcc: required revision has been compacted");
}

TEST_F(KvServiceTest, TxnRunsSuccessBranchAndSetsRevisionOfEachResponse) {
  ASSERT_TRUE(Put("a", "1").ok());  // Revision 2.
  pb::TxnRequest request;
  auto* compare = request.add_compare();
  compare->set_key("a");
  compare->set_target(pb::Compare::VALUE);
  compare->set_result(pb::Compare::EQUAL);
  compare->set_value("1");
  *request.add_success()->mutable_request_range() = PointReadRequest("a");
  request.add_success()->mutable_request_put()->set_key("b");
  auto* nested = request.add_success()->mutable_request_txn();
  nested->add_success()->mutable_request_delete_range()->set_key("a");
  *request.add_success()->mutable_request_range() = PointReadRequest("b");
  pb::TxnResponse response;
  ASSERT_EQ(Text(Txn(request, &response)), "OK");
  EXPECT_TRUE(response.succeeded());
  EXPECT_EQ(response.header().revision(), 3);
  EXPECT_EQ(response.header().member_id(), 0xa1u);
  ASSERT_EQ(response.responses_size(), 4);
  EXPECT_EQ(response.responses(0).response_range().header().revision(), 2);
  EXPECT_EQ(response.responses(1).response_put().header().revision(), 3);
  ASSERT_TRUE(response.responses(2).response_txn().has_header());
  EXPECT_EQ(response.responses(2).response_txn().header().revision(), 0);
  EXPECT_EQ(response.responses(2).response_txn().responses(0).response_delete_range().deleted(), 1);
  EXPECT_EQ(response.responses(3).response_range().header().revision(), 3);
  EXPECT_EQ(response.responses(3).response_range().kvs_size(), 1);
  EXPECT_EQ(response.responses(1).response_put().header().member_id(), 0u);
}

TEST_F(KvServiceTest, SupportsAllCompareTargets) {
  ASSERT_TRUE(Put("a", "1").ok());
  ASSERT_TRUE(Put("a", "2").ok());  // create_revision 2, mod_revision 3, version 2.
  const auto evaluate_compare = [&](auto&& configure) {
    pb::TxnRequest request;
    auto* compare = request.add_compare();
    compare->set_key("a");
    configure(*compare);
    pb::TxnResponse response;
    EXPECT_EQ(Text(Txn(request, &response)), "OK");
    return response.succeeded();
  };
  const auto make_compare = [](pb::Compare::CompareTarget target,
                               pb::Compare::CompareResult result) {
    return [=](pb::Compare& c) {
      c.set_target(target);
      c.set_result(result);
      c.set_version(2);
      if (target == pb::Compare::CREATE) c.set_create_revision(2);
      if (target == pb::Compare::MOD) c.set_mod_revision(2);
      if (target == pb::Compare::VALUE) c.set_value("2");
      if (target == pb::Compare::LEASE) c.set_lease(0);
    };
  };
  EXPECT_TRUE(evaluate_compare(make_compare(pb::Compare::VERSION, pb::Compare::EQUAL)));
  EXPECT_TRUE(evaluate_compare(make_compare(pb::Compare::CREATE, pb::Compare::EQUAL)));
  EXPECT_TRUE(evaluate_compare(make_compare(pb::Compare::MOD, pb::Compare::GREATER)));
  EXPECT_FALSE(evaluate_compare(make_compare(pb::Compare::MOD, pb::Compare::LESS)));
  EXPECT_TRUE(evaluate_compare(make_compare(pb::Compare::VALUE, pb::Compare::EQUAL)));
  EXPECT_FALSE(evaluate_compare(make_compare(pb::Compare::LEASE, pb::Compare::NOT_EQUAL)));
  // The target is VERSION, so mod_revision is ignored and the version is compared with 0.
  EXPECT_FALSE(evaluate_compare([](pb::Compare& c) {
    c.set_target(pb::Compare::VERSION);
    c.set_mod_revision(2);
  }));
}

TEST_F(KvServiceTest, InvalidRequestsReturnEtcdErrorsAndChangeNothing) {
  ASSERT_TRUE(Put("a", "1").ok());
  const auto put = [](auto&&... modifiers) {
    pb::PutRequest request;
    request.set_key("a");
    (modifiers(request), ...);
    return request;
  };
  EXPECT_EQ(Text(Put("", "v")), "3 etcdserver: key is not provided");
  EXPECT_EQ(Text(Put(put([](auto& r) { r.set_ignore_value(true), r.set_value("x"); }))),
            "3 etcdserver: value is provided");
  EXPECT_EQ(Text(Put(put([](auto& r) { r.set_ignore_lease(true), r.set_lease(1); }))),
            "3 etcdserver: lease is provided");
  EXPECT_EQ(Text(Put(put([](auto& r) { r.set_key("new"), r.set_ignore_value(true); }))),
            "3 etcdserver: key not found");
  EXPECT_EQ(Text(Put(put([](auto& r) { r.set_lease(99); }))),
            "5 etcdserver: requested lease not found");
  EXPECT_EQ(Text(Range(PointReadRequest(""))), "3 etcdserver: key is not provided");
  pb::RangeRequest invalid_request = PointReadRequest("a");
  invalid_request.set_sort_order(static_cast<pb::RangeRequest::SortOrder>(7));
  EXPECT_EQ(Text(Range(invalid_request)), "3 etcdserver: invalid sort option");
  invalid_request = PointReadRequest("a");
  invalid_request.set_sort_target(static_cast<pb::RangeRequest::SortTarget>(-1));
  EXPECT_EQ(Text(Range(invalid_request)), "3 etcdserver: invalid sort option");
  invalid_request = PointReadRequest("a");
  invalid_request.set_revision(50);
  EXPECT_EQ(Text(Range(invalid_request)),
            "11 etcdserver: mvcc: required revision is a future revision");

  pb::TxnRequest txn;
  for (int i = 0; i < 129; ++i) *txn.add_success()->mutable_request_put() = put();
  EXPECT_EQ(Text(Txn(txn)), "3 etcdserver: too many operations in txn request");
  txn.mutable_success()->DeleteSubrange(2, 127);
  EXPECT_EQ(Text(Txn(txn)), "3 etcdserver: duplicate key given in txn request");
  txn.Clear();
  txn.add_success();
  EXPECT_EQ(Text(Txn(txn)), "3 etcdserver: key not found");
  txn.Clear();
  txn.add_compare()->set_key("a");
  txn.mutable_compare(0)->set_result(static_cast<pb::Compare::CompareResult>(9));
  EXPECT_EQ(Txn(txn).error_code(), StatusCode::INVALID_ARGUMENT);
  EXPECT_EQ(harness.node.View()->revision(), 2);
}

TEST_F(KvServiceTest, EnforcesRequestAndMessageSizeLimits) {
  // The request is 25 bytes larger than the value: 3 bytes for the key, 4 for the value's tag and
  // length, and 18 for etcd's request wrapper.
  EXPECT_EQ(Text(Put("a", std::string(100'000 - 25, 'x'))), "OK");
  EXPECT_EQ(Text(Put("a", std::string(100'000 - 24, 'x'))), "3 etcdserver: request is too large");
  EXPECT_EQ(Put("a", std::string(700'000, 'x')).error_code(), StatusCode::RESOURCE_EXHAUSTED);
  EXPECT_EQ(harness.node.View()->revision(), 2);
}

// Without a key size limit, deleting 150 keys of 1 MB each would use more than 1 GB of memory. The
// same would happen on every restart, when the delete is replayed.
TEST_F(KvServiceTest, RejectsOversizedKey) {
  EXPECT_EQ(Text(Put(std::string(8192, 'k'), "v")), "OK");
  EXPECT_EQ(
      Text(Put(std::string(8193, 'k'), "v")),
      "3 synod: key is too long (8193 bytes, limit 8192); move the excess data into the value");
  EXPECT_EQ(harness.node.View()->revision(), 2);
}

TEST_F(KvServiceTest, ReadOnlyTxnsAreLinearizableUnlessAllRangesAreSerializable) {
  harness.node.FailWith(group::Failure::kNoLeader);
  pb::TxnRequest txn;
  *txn.add_success()->mutable_request_range() = PointReadRequest("a", true);
  EXPECT_EQ(Text(Txn(txn)), "OK");
  *txn.add_failure()->mutable_request_range() = PointReadRequest("a", false);
  EXPECT_EQ(Text(Txn(txn)), "14 etcdserver: no leader");
  EXPECT_EQ(harness.node.View()->revision(), 1);
}

// If a request has several problems, etcd reports the first one that it finds. It checks the
// request size last, and only for requests that would be proposed.
TEST_F(KvServiceTest, ValidatesInSameOrderAsEtcd) {
  const std::string large_string(150'000, 'x');
  EXPECT_EQ(Text(Put("", large_string)), "3 etcdserver: key is not provided");
  EXPECT_EQ(Text(Put("a", large_string)), "3 etcdserver: request is too large");
  EXPECT_EQ(Text(Range(PointReadRequest(large_string))), "OK");
  pb::TxnRequest read;
  *read.add_success()->mutable_request_range() = PointReadRequest(large_string);
  EXPECT_EQ(Text(Txn(read)), "OK");

  const auto put = [](const std::string& key) {
    pb::RequestOp operation;
    operation.mutable_request_put()->set_key(key);
    return operation;
  };
  const auto txn = [](std::vector<pb::RequestOp> operations) {
    pb::TxnRequest request;
    for (pb::RequestOp& operation : operations) *request.add_success() = std::move(operation);
    return request;
  };
  const pb::RequestOp empty_op;
  EXPECT_EQ(Text(Txn(txn({put("a"), put("a"), empty_op}))), "3 etcdserver: key not found");
  EXPECT_EQ(Text(Txn(txn({put(""), empty_op}))), "3 etcdserver: key is not provided");
  EXPECT_EQ(Text(Txn(txn({empty_op, put("")}))), "3 etcdserver: key not found");
  EXPECT_EQ(Text(Txn(txn(std::vector<pb::RequestOp>(129, empty_op)))),
            "3 etcdserver: too many operations in txn request");
  pb::TxnRequest nested;
  *nested.add_failure()->mutable_request_txn() = txn(std::vector<pb::RequestOp>(128, empty_op));
  EXPECT_EQ(Text(Txn(nested)), "3 etcdserver: too many operations in txn request");
  pb::TxnRequest compare = txn({empty_op});
  compare.add_compare();
  EXPECT_EQ(Text(Txn(compare)), "3 etcdserver: key is not provided");
}

}  // namespace
}  // namespace synod::api
