#include "common/grpc/outcome.h"

#include "gtest/gtest.h"

namespace synod::rpc {
namespace {

TEST(OutcomeTest, CanBeAttachedToStatusAndFormatted) {
  const absl::Status status =
      WithOutcome(absl::UnavailableError("text"), Reason::kNoLeader, Execution::kNotExecuted);
  EXPECT_EQ(status.message(), "text");
  EXPECT_EQ(FormatOutcome(OutcomeOf(status)), "not-executed;reason=no-leader;fault=cluster");
  EXPECT_EQ(FormatOutcome(OutcomeOf(WithExecution(status, Execution::kUnknown))),
            "unknown;reason=no-leader;fault=cluster");
}

TEST(OutcomeTest, DerivesDefaultOutcomeFromStatusCode) {
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::NotFoundError(""))),
            "not-executed;reason=rejected;fault=client");
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::UnavailableError(""))),
            "unknown;reason=unavailable;fault=node");
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::UnknownError(""))), "unknown;reason=other;fault=client");
}

TEST(OutcomeTest, ParsingToleratesUnknownReasonsAndParameters) {
  EXPECT_EQ(ParseOutcome("unknown;new=1;reason=new;fault=node"),
            (Outcome{Execution::kUnknown, Reason::kOther, Fault::kNode}));
  for (const char* text : {"", ";", "unknown", "done;reason=limit;fault=node", "unknown;fault=x"}) {
    EXPECT_EQ(ParseOutcome(text), std::nullopt) << text;
  }
}

}  // namespace
}  // namespace synod::rpc
