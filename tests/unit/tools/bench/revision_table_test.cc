#include "services/tools/bench/revision_table.h"

#include <gtest/gtest.h>

#include <string>

#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"

namespace synod::bench {
namespace {

class RevisionTableTest : public ::testing::Test {
 protected:
  // Records an event and returns the error message.
  std::string Receive(int64_t key, int64_t previous, int64_t revision) {
    mvccpb::Event event;
    event.mutable_kv()->set_key(table_.dataset().KeyOf(key));
    event.mutable_kv()->set_mod_revision(revision);
    if (previous != 0) event.mutable_prev_kv()->set_mod_revision(previous);
    return std::string(table_.RecordEvent(event).message());
  }

  RevisionTable table_{Dataset{.first_key = 1, .keys = 2}};
};

TEST_F(RevisionTableTest, FollowsUpdatesAndConflicts) {
  etcdserverpb::TxnResponse success;
  success.set_succeeded(true);
  success.mutable_header()->set_revision(5);
  success.add_responses()->mutable_response_put();
  EXPECT_TRUE(table_.RecordUpdate(1, GrpcFrame(success)).value());
  EXPECT_EQ(table_.Get(1), 5);

  etcdserverpb::TxnResponse conflict;
  conflict.mutable_header()->set_revision(9);
  conflict.add_responses()->mutable_response_range()->add_kvs()->set_mod_revision(7);
  EXPECT_FALSE(table_.RecordUpdate(1, GrpcFrame(conflict)).value());
  EXPECT_TRUE(table_.RecordUpdate(1, GrpcFrame(success)).value());  // A delayed response.
  EXPECT_EQ(table_.Get(1), 7);
  EXPECT_FALSE(table_.RecordUpdate(1, "").ok());
}

TEST_F(RevisionTableTest, DetectsMissingRepeatedAndReorderedEvents) {
  EXPECT_EQ(Receive(1, 0, 10), "");
  EXPECT_EQ(Receive(1, 10, 12), "");
  EXPECT_EQ(Receive(1, 10, 12), "watch event is repeated or out of order");
  EXPECT_EQ(Receive(2, 0, 11), "watch event is repeated or out of order");
  EXPECT_EQ(Receive(1, 13, 14), "watch event is missing");
  EXPECT_EQ(Receive(1, 0, 15), "watch event has no prev_kv");
  EXPECT_EQ(Receive(3, 8, 16), "");  // Not part of the dataset.
}

TEST_F(RevisionTableTest, CountsKeysWhoseLastEventIsMissing) {
  Receive(1, 0, 10);
  const RevisionTable copy = table_;
  EXPECT_EQ(copy.CountKeysBehind(table_), 0u);
  Receive(2, 0, 11);
  EXPECT_EQ(copy.CountKeysBehind(table_), 1u);
}

}  // namespace
}  // namespace synod::bench
