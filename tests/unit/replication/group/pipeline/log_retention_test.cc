#include "services/replication/group/pipeline/log_retention.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>

#include "services/paxos/catch_up.h"
#include "services/replication/group/pipeline/driver.h"

namespace synod::group {
namespace {

constexpr NodeId kSender{1};
constexpr NodeId kJoiner{2};

class LogRetentionTest : public ::testing::Test {
 protected:
  LogRetentionTest() {
    retention_.SetSpace(/*database_bytes=*/400, /*room_bytes=*/5000);
    retention_.Hold(kJoiner, Slot(11), now_);
  }

  const MonotonicTime now_ = {};
  LogRetention retention_{/*max_log_bytes=*/100, Slot(5)};
};

TEST_F(LogRetentionTest, RetainsSlotsUntilMemberHasCaughtUp) {
  EXPECT_EQ(retention_.AdvanceToward(Slot(50), 1000, now_), Slot(10));
  retention_.Hold(kJoiner, Slot(), now_);
  EXPECT_EQ(retention_.AdvanceToward(Slot(50), 1000, now_), Slot(50));
}

TEST_F(LogRetentionTest, HoldOfSilentMemberExpires) {
  EXPECT_EQ(retention_.AdvanceToward(Slot(50), 1000, now_ + 2 * LogRetention::kHoldTimeout),
            Slot(50));
}

TEST_F(LogRetentionTest, DatabaseSizeBoundsTheLog) {
  EXPECT_EQ(retention_.AdvanceToward(Slot(50), 1100, now_), Slot(50));
  EXPECT_THAT(retention_.MembersLackingSpace(now_), ::testing::IsEmpty());
}

TEST_F(LogRetentionTest, ReportsMemberIfDiskHasNoRoom) {
  retention_.SetSpace(400, 900);
  EXPECT_EQ(retention_.AdvanceToward(Slot(50), 1000, now_), Slot(50));
  EXPECT_THAT(retention_.MembersLackingSpace(now_), ::testing::ElementsAre(kJoiner));
  retention_.Hold(kJoiner, Slot(51), now_);
  EXPECT_THAT(retention_.MembersLackingSpace(now_), ::testing::IsEmpty());
}

// A leader under constant load, and a replica that joins over a link with limited bandwidth. Time
// is virtual. The snapshot gets the bandwidth that the messages leave unused.
class SlowJoin {
 public:
  SlowJoin(uint64_t database_mb, uint64_t write_mb_per_second, uint64_t link_mb_per_second)
      : database_bytes_(database_mb * kMB),
        write_bytes_per_tick_(write_mb_per_second * kMB / kTicksPerSecond),
        link_bytes_per_tick_(link_mb_per_second * kMB / kTicksPerSecond) {
    retention_.SetSpace(database_bytes_, 10 * database_bytes_);
  }

  void Run(int seconds) {
    for (int tick = 0; tick < seconds * kTicksPerSecond; ++tick) {
      now_ += absl::Seconds(1) / kTicksPerSecond;
      leader_->Tick();
      joiner_->Tick();
      leader_->Propose(command_);
      Process(*leader_);
      Transmit();
      const Slot first = retention_.truncated_through();
      const Slot last = leader_->status().chosen_through;
      const LogUsage usage{first, last, (last - first) * write_bytes_per_tick_};
      retention_.AdvanceToward(TruncationSlotForLimit(usage, kMaxLogBytes), usage.bytes, now_);
    }
  }

  void SetRoundTrip(absl::Duration round_trip) { round_trip_ = round_trip; }
  void DropQueuedMessages() { link_.clear(); }

  uint64_t TakeMaxQueuedBytes() { return std::exchange(max_queued_bytes_, 0); }
  bool is_promotable() const { return leader_->progress().at(0).follows_live_log; }
  int snapshot_count() const { return snapshot_count_; }
  uint64_t lag() const {
    return leader_->status().chosen_through - joiner_->status().chosen_through;
  }

 private:
  static constexpr uint64_t kMB = 1'000'000;
  static constexpr uint64_t kMaxLogBytes = 128 * kMB;
  static constexpr int kTicksPerSecond = 40;

  std::unique_ptr<paxos::Replica> NewReplica(NodeId id) const {
    paxos::ReplicaOptions options;
    options.self = id;
    Ticks(absl::Milliseconds(100), absl::Seconds(1)).ApplyTo(options);
    paxos::RecoveredState state;
    state.incarnation = id.value();
    if (id == kSender) {
      state.may_vote = true;
      state.configurations = members_;
    } else {
      state.contacts.push_back(kSender);
    }
    return paxos::Replica::New(options, std::move(state));
  }

  void Process(paxos::Replica& replica) {
    while (replica.HasReady()) {
      const paxos::Ready ready = replica.TakeReady();
      for (const paxos::Message& message : ready.messages) Send(message);
      for (const paxos::LearnReply& reply : ready.learn_replies) Respond(reply);
      if (ready.snapshot_fetch) {
        ++snapshot_count_;
        snapshot_slot_ = leader_->status().chosen_through;
        snapshot_bytes_left_ = database_bytes_;
      }
      if (ready.token != 0) replica.OnPersisted(ready.token);
    }
  }

  void Send(const paxos::Message& message) {
    if (message.to == kJoiner) return link_.push_back(message);
    if (round_trip_ == absl::ZeroDuration()) return Deliver(message);
    delayed_.emplace_back(now_ + round_trip_, message);
  }

  void Deliver(const paxos::Message& message) {
    if (const auto* notice = std::get_if<paxos::CatchUpNotice>(&message.body)) {
      retention_.Hold(kJoiner, notice->first_needed, now_);
    }
    leader_->Step(message);
  }

  void Respond(const paxos::LearnReply& reply) {
    if (reply.first_slot <= retention_.truncated_through()) {
      return Send({kSender, kJoiner, paxos::SnapshotOffer{reply.last_slot}});
    }
    window_.OnRequest(reply.first_slot, reply.window_bytes);
    while (window_.NextResponseBytes() > 0 && window_.next_slot() <= reply.last_slot) {
      paxos::Learned learned{{}, reply.last_slot};
      const Slot first = window_.next_slot();
      const Slot last =
          std::min(reply.last_slot, first + window_.NextResponseBytes() / write_bytes_per_tick_);
      for (Slot slot = first; slot <= last; ++slot) learned.values.push_back({slot, value_});
      window_.OnSent(learned);
      Send({kSender, kJoiner, std::move(learned)});
    }
  }

  void Transmit() {
    for (; !delayed_.empty() && delayed_.front().first <= now_; delayed_.pop_front()) {
      Deliver(delayed_.front().second);
      Process(*leader_);
    }
    uint64_t queued_bytes = 0;
    for (const paxos::Message& message : link_) queued_bytes += SizeOf(message);
    max_queued_bytes_ = std::max(max_queued_bytes_, queued_bytes);
    credit_bytes_ += link_bytes_per_tick_;
    Process(*joiner_);
    while (!link_.empty()) {
      if (credit_bytes_ < SizeOf(link_.front())) return;
      credit_bytes_ -= SizeOf(link_.front());
      joiner_->Step(std::move(link_.front()));
      link_.pop_front();
      Process(*joiner_);
      Process(*leader_);
    }
    snapshot_bytes_left_ -= std::min(snapshot_bytes_left_, std::exchange(credit_bytes_, 0));
    if (snapshot_slot_ && snapshot_bytes_left_ == 0) {
      joiner_->OnSnapshotInstalled(std::exchange(snapshot_slot_, Slot()), members_);
    }
  }

  const uint64_t database_bytes_;
  const uint64_t write_bytes_per_tick_;
  const uint64_t link_bytes_per_tick_;
  const paxos::Command command_{{kSender, 1}, std::string(write_bytes_per_tick_, 'x')};
  const paxos::Value value_ = paxos::Value::FromCommands(std::vector<paxos::Command>(1, command_));
  const paxos::ConfigurationHistory members_{paxos::Configuration(
      std::vector<paxos::ConfigMember>{{kSender, true, 1, ""}, {kJoiner, false, 0, ""}})};
  const std::unique_ptr<paxos::Replica> leader_ = NewReplica(kSender);
  const std::unique_ptr<paxos::Replica> joiner_ = NewReplica(kJoiner);
  LogRetention retention_{kMaxLogBytes, Slot()};
  MonotonicTime now_;
  std::deque<paxos::Message> link_;
  absl::Duration round_trip_;
  std::deque<std::pair<MonotonicTime, paxos::Message>> delayed_;  // On the way to the leader.
  paxos::CatchUpWindow window_;
  uint64_t max_queued_bytes_ = 0;
  uint64_t credit_bytes_ = 0;
  Slot snapshot_slot_;
  uint64_t snapshot_bytes_left_ = 0;
  int snapshot_count_ = 0;
};

// Without any wasted bandwidth, a join takes database / (link - writes) seconds.
TEST(SlowJoinTest, OneSnapshotSufficesIfLinkIsFasterThanWrites) {
  SlowJoin join(250, 4, 6);
  join.Run(135);
  EXPECT_EQ(join.snapshot_count(), 1);
  EXPECT_LE(join.lag(), 2u);
}

TEST(SlowJoinTest, MemberIsPromotableOnlyWhenItFollowsLiveLog) {
  SlowJoin join(490, 15, 30);
  join.Run(2);
  for (int second = 0; second < 40 && !join.is_promotable(); ++second) join.Run(1);
  EXPECT_TRUE(join.is_promotable());
  EXPECT_EQ(join.snapshot_count(), 1);
  EXPECT_LE(join.lag(), 40u);  // The slots of one election timeout.
  join.Run(1);
  EXPECT_LE(join.lag(), 2u);
}

TEST(SlowJoinTest, SlowResponsesAreNotRequestedAgain) {
  SlowJoin join(100, 1, 2);
  join.Run(115);
  EXPECT_EQ(join.snapshot_count(), 1);
  EXPECT_LE(join.lag(), 2u);
}

TEST(SlowJoinTest, FillsFastDistantLinkWithBoundedMemory) {
  SlowJoin join(2000, 20, 100);
  join.SetRoundTrip(absl::Milliseconds(100));
  join.Run(29);
  EXPECT_TRUE(join.is_promotable());
  EXPECT_EQ(join.snapshot_count(), 1);
  EXPECT_LE(join.TakeMaxQueuedBytes(), 40u << 20);
}

TEST(SlowJoinTest, FillsSlowDistantLinkWithShortQueue) {
  SlowJoin join(100, 2, 3);
  join.SetRoundTrip(absl::Milliseconds(150));
  join.Run(45);
  join.TakeMaxQueuedBytes();  // The first request is repeated before the timeout has adapted.
  join.Run(35);
  EXPECT_LE(join.TakeMaxQueuedBytes(), 2u << 20);
  join.Run(30);
  EXPECT_TRUE(join.is_promotable());
}

TEST(SlowJoinTest, ResumesAfterPipelinedResponsesAreLost) {
  SlowJoin join(490, 15, 30);
  join.SetRoundTrip(absl::Milliseconds(100));
  join.Run(22);
  join.DropQueuedMessages();
  join.Run(20);
  EXPECT_TRUE(join.is_promotable());
  EXPECT_EQ(join.snapshot_count(), 1);
}

}  // namespace
}  // namespace synod::group
