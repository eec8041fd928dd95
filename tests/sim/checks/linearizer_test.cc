// Tests the linearizability search on histories for which the correct answer is known.
#include "tests/sim/checks/linearizer.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "tests/support/model/reference_model.h"
#include "tests/support/time_points.h"

namespace synod::sim {
namespace {

constexpr SearchLimits kLimits{300, 100'000};  // max_operations, max_steps

// Builds a history. Responses come from a model that applies the operations in the order they are
// added, regardless of their timestamps.
class HistoryBuilder {
 public:
  HistoryBuilder& Put(double send_seconds, double completion_seconds, const std::string& value) {
    WriteOperation write;
    kv::PutRequest put;
    put.key = "k";
    put.value = value;
    put.prev_kv = true;
    write.request = put;
    write.reply = {Outcome::kOk, model_.Apply(write.request)};
    Add(send_seconds, completion_seconds, std::move(write));
    return *this;
  }
  // Adds a put that is applied but gets no response.
  HistoryBuilder& UnacknowledgedPut(double send_seconds, const std::string& value) {
    Put(send_seconds, 0, value);
    return DropResponse();
  }
  HistoryBuilder& Read(double send_seconds, double completion_seconds) {
    return ReadAt(send_seconds, completion_seconds, 0);
  }
  // Adds a read that returns the state at `revision`, or the latest state if `revision` is zero.
  HistoryBuilder& ReadAt(double send_seconds, double completion_seconds, kv::Revision revision) {
    if (revision == 0) revision = model_.revision();
    ReadOperation read;
    read.request.key = "k";
    read.reply = {Outcome::kOk, model_.RangeAt(read.request, revision), revision};
    Add(send_seconds, completion_seconds, std::move(read));
    return *this;
  }
  HistoryBuilder& DropResponse() {
    history_.back().completion_time = MonotonicTime::InfiniteFuture();
    std::get<WriteOperation>(history_.back().body).reply = {};
    return *this;
  }
  // Removes the last operation from the history. Its effect remains in the model.
  HistoryBuilder& DropLastOperation() {
    history_.pop_back();
    return *this;
  }
  Operation& last() { return history_.back(); }

  SearchOutcome Search(const SearchLimits& limits = kLimits) const {
    return SearchLinearization(history_, limits);
  }

 private:
  template <class Body>
  void Add(double send_seconds, double completion_seconds, Body body) {
    Operation& operation = history_.emplace_back();
    operation.send_time = AtSecond(send_seconds);
    operation.completion_time = AtSecond(completion_seconds);
    operation.body = std::move(body);
  }

  kv::ReferenceModel model_;
  History history_;
};

TEST(LinearizerTest, AcceptsSequentialHistory) {
  EXPECT_EQ(HistoryBuilder().Search(), SearchOutcome::kLinearizable);
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").Read(3, 4).Put(5, 6, "b").Read(7, 8).Search(),
            SearchOutcome::kLinearizable);
}

TEST(LinearizerTest, AllowsAnyOrderOfConcurrentOperations) {
  // The puts overlap, so "b" may be applied last although it was sent first.
  EXPECT_EQ(HistoryBuilder().Put(2, 10, "a").Put(1, 9, "b").Read(11, 12).Search(),
            SearchOutcome::kLinearizable);
}

TEST(LinearizerTest, RejectsRealTimeOrderViolation) {
  EXPECT_EQ(HistoryBuilder().Put(3, 4, "a").Put(1, 2, "b").Search(),
            SearchOutcome::kNotLinearizable);
}

TEST(LinearizerTest, RejectsStaleRead) {
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").Put(3, 4, "b").ReadAt(5, 6, 2).Search(),
            SearchOutcome::kNotLinearizable);
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").Put(3, 7, "b").ReadAt(5, 6, 2).Search(),
            SearchOutcome::kLinearizable);
}

TEST(LinearizerTest, TreatsOperationsWithEqualTimestampsAsConcurrent) {
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").Put(3, 5, "b").ReadAt(5, 6, 2).Search(),
            SearchOutcome::kLinearizable);
}

TEST(LinearizerTest, RejectsReadOfUnwrittenValue) {
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").Put(3, 4, "b").DropLastOperation().Read(5, 6).Search(),
            SearchOutcome::kNotLinearizable);
}

TEST(LinearizerTest, RejectsNonMonotonicReads) {
  HistoryBuilder builder;
  builder.Put(1, 2, "a").Put(3, 20, "b").Read(5, 6);
  EXPECT_EQ(builder.Search(), SearchOutcome::kLinearizable);
  EXPECT_EQ(builder.ReadAt(7, 8, 2).Search(), SearchOutcome::kNotLinearizable);
}

TEST(LinearizerTest, AllowsUnacknowledgedWriteToApplyLateOrNever) {
  // A read observes the write long after the write was sent.
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").UnacknowledgedPut(3, "lost?").Read(50, 51).Search(),
            SearchOutcome::kLinearizable);
  // No read observes the write.
  EXPECT_EQ(
      HistoryBuilder().Put(1, 2, "a").UnacknowledgedPut(3, "lost?").ReadAt(50, 51, 2).Search(),
      SearchOutcome::kLinearizable);
  // A read observes the write before the write was sent.
  EXPECT_EQ(HistoryBuilder().Put(1, 2, "a").UnacknowledgedPut(9, "lost?").Read(5, 6).Search(),
            SearchOutcome::kNotLinearizable);
}

TEST(LinearizerTest, RejectsRollbackOfObservedWrite) {
  HistoryBuilder builder;
  builder.Put(1, 2, "a").UnacknowledgedPut(3, "b").Read(5, 6).ReadAt(7, 8, 2);
  EXPECT_EQ(builder.Search(), SearchOutcome::kNotLinearizable);
}

TEST(LinearizerTest, IgnoresSerializableAndRejectedOperations) {
  HistoryBuilder with_stale_read;
  with_stale_read.Put(1, 2, "a").Put(3, 4, "b").ReadAt(5, 6, 2);
  std::get<ReadOperation>(with_stale_read.last().body).request.serializable = true;
  EXPECT_EQ(with_stale_read.Search(), SearchOutcome::kLinearizable);
  HistoryBuilder with_rejected_write;
  with_rejected_write.Put(1, 2, "a").Put(3, 4, "b");
  std::get<WriteOperation>(with_rejected_write.last().body).reply = {Outcome::kRejected, {}};
  EXPECT_EQ(with_rejected_write.Search(), SearchOutcome::kLinearizable);
}

// Without memoization, the search might try all 12! orderings of the 12 concurrent writes.
TEST(LinearizerTest, LinearizesManyConcurrentWrites) {
  HistoryBuilder builder;
  for (int i = 0; i < 12; ++i) builder.Put(1, 100, "v" + std::to_string(i));
  builder.Read(101, 102);
  EXPECT_EQ(builder.Search(), SearchOutcome::kLinearizable);
}

TEST(LinearizerTest, ReportsExceededLimits) {
  HistoryBuilder builder;
  for (int i = 0; i < 12; ++i) builder.UnacknowledgedPut(1, "v" + std::to_string(i));
  builder.ReadAt(101, 102, 5);
  std::get<ReadOperation>(builder.last().body).reply.response.kvs[0].value = "never written";
  EXPECT_EQ(builder.Search({300, 1000}), SearchOutcome::kStepLimitReached);
  EXPECT_EQ(builder.Search({12, 1000}), SearchOutcome::kHistoryTooLong);
}

}  // namespace
}  // namespace synod::sim
