#include "services/replication/group/pipeline/inbox.h"

#include <gtest/gtest.h>

#include <thread>

#include "tests/support/manual_workers.h"

namespace synod::group {
namespace {

paxos::Command CommandWithPayloadSize(size_t bytes) {
  return {{NodeId(1), 1}, std::string(bytes, 'x')};
}

paxos::Message AcceptMessageOfSize(size_t bytes) {
  paxos::Accept accept;
  accept.value = paxos::Value::FromCommands({CommandWithPayloadSize(bytes)});
  return {NodeId(2), NodeId(1), accept};
}

class InboxTest : public ::testing::Test {
 protected:
  testing::ManualWorkers workers_;
  const std::unique_ptr<Worker> driver_worker_ = workers_.New(WorkerKind::kDriver);
};

TEST_F(InboxTest, TakeDrainsAllInputs) {
  Inbox inbox({}, driver_worker_.get());
  Inputs inputs;
  EXPECT_TRUE(inbox.PostCommand(CommandWithPayloadSize(1)));
  inbox.PostMessages({AcceptMessageOfSize(1)});
  inbox.PostMessages({AcceptMessageOfSize(1), AcceptMessageOfSize(1)});
  inbox.PostPersisted(3);  // The token identifies a log write that has been synced.
  inbox.PostPersisted(2);
  inbox.PostDurableSlot(Slot(8));  // The state machine has been flushed through slot 8.
  inbox.Take(inputs);
  EXPECT_EQ(inputs.commands.size(), 1u);
  EXPECT_EQ(inputs.messages.size(), 3u);
  EXPECT_EQ(inputs.persisted_token, 3u) << "the inbox should keep the highest posted token";
  EXPECT_EQ(inputs.durable_applied_slot, Slot(8));
  inbox.Take(inputs);
  EXPECT_TRUE(inputs.empty());
}

TEST_F(InboxTest, RejectsCommandsOverLimit) {
  Inbox inbox({.max_command_bytes = 1000, .max_message_bytes = 1000}, driver_worker_.get());
  EXPECT_TRUE(inbox.PostCommand(CommandWithPayloadSize(700)));
  EXPECT_FALSE(inbox.PostCommand(CommandWithPayloadSize(700)));
  Inputs inputs;
  inbox.Take(inputs);
  EXPECT_TRUE(inbox.PostCommand(CommandWithPayloadSize(700))) << "Take() should free capacity";
}

TEST_F(InboxTest, DropsAndCountsMessagesOverLimit) {
  Inbox inbox({.max_command_bytes = 1000, .max_message_bytes = 1000}, driver_worker_.get());
  inbox.PostMessages({AcceptMessageOfSize(700)});
  inbox.PostMessages({AcceptMessageOfSize(700), AcceptMessageOfSize(1)});
  EXPECT_EQ(inbox.messages_dropped_total(), 2u);
  Inputs inputs;
  inbox.Take(inputs);
  EXPECT_EQ(inputs.messages.size(), 1u);
}

TEST_F(InboxTest, AcceptsOversizedMessageWhenEmpty) {
  Inbox inbox({.max_command_bytes = 1000, .max_message_bytes = 1000}, driver_worker_.get());
  inbox.PostMessages({AcceptMessageOfSize(5000)});
  inbox.PostMessages({AcceptMessageOfSize(1)});
  EXPECT_EQ(inbox.messages_dropped_total(), 1u);
  Inputs inputs;
  inbox.Take(inputs);
  EXPECT_EQ(inputs.messages.size(), 1u);
}

TEST_F(InboxTest, PostPersistedWakesDriverButPostDurableSlotDoesNot) {
  Inbox inbox({}, driver_worker_.get());
  int run_count = 0;
  driver_worker_->Start([&run_count] {
    ++run_count;
    return absl::InfiniteDuration();
  });
  workers_.Run();
  run_count = 0;
  inbox.PostDurableSlot(Slot(1));
  workers_.Run();
  EXPECT_EQ(run_count, 0);
  inbox.PostPersisted(1);
  workers_.Run();
  EXPECT_EQ(run_count, 1);
}

}  // namespace
}  // namespace synod::group
