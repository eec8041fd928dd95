#include "balancer/cluster/streams/message_splitter.h"

#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/string_view.h"
#include "common/grpc/message_reader.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

// The beginning of each message tells the visitor what to do with it.
class MessageSplitterTest : public ::testing::Test {
 protected:
  static std::string Framed(const std::string& message) {
    std::string frame;
    AddGrpcPrefix(message.size(), frame);
    return frame + message;
  }

  auto Visitor() {
    return [this](absl::string_view message, bool is_complete) {
      visited_.push_back(is_complete ? std::string(message) : "incomplete");
      if (absl::StartsWith(message, "hold")) return MessageAction::kHold;
      return absl::StartsWith(message, "drop") ? MessageAction::kDrop : MessageAction::kForward;
    };
  }
  void Add(absl::string_view bytes) { splitter_.Add(bytes, Visitor(), output_); }
  void Release() { splitter_.Release(Visitor(), output_); }

  MessageSplitter splitter_;
  std::vector<std::string> visited_;
  std::string output_;
};

TEST_F(MessageSplitterTest, ResultDoesNotDependOnChunkSize) {
  const std::string input =
      Framed("a") + Framed("") + Framed("drop") + Framed("hold") + Framed("b");
  for (size_t size = 1; size <= input.size(); ++size) {
    visited_.clear();
    output_.clear();
    for (size_t offset = 0; offset < input.size(); offset += size) {
      Add(input.substr(offset, size));
      ASSERT_TRUE(splitter_.is_at_boundary());
    }
    EXPECT_THAT(visited_, ::testing::ElementsAre("a", "", "drop", "hold", "b")) << size;
    EXPECT_EQ(output_, Framed("a") + Framed("") + Framed("hold") + Framed("b")) << size;
    EXPECT_EQ(splitter_.held_bytes(), 0u);
  }
}

TEST_F(MessageSplitterTest, HoldsRunAndIncompleteMessageUntilFinish) {
  const std::string input = Framed("hold") + Framed("last").substr(0, 7);
  Add(input);
  EXPECT_EQ(output_, "");
  EXPECT_EQ(splitter_.held_bytes(), input.size());
  splitter_.Finish(output_);
  EXPECT_EQ(output_, input);
}

TEST_F(MessageSplitterTest, ReleasedRunPassesThroughUntilItEnds) {
  Add(Framed("hold 1"));
  Release();
  Add(Framed("hold 2"));
  EXPECT_EQ(output_, Framed("hold 1") + Framed("hold 2"));
  EXPECT_FALSE(splitter_.is_at_boundary());
  Add(Framed("last"));
  EXPECT_TRUE(splitter_.is_at_boundary());
}

TEST_F(MessageSplitterTest, ReleasedMessageIsVisitedOnceAndCannotBeDropped) {
  constexpr size_t kMinBytes = MessageSplitter::kMinReleasedBytes;
  const std::string frame = Framed("drop" + std::string(2 * kMinBytes, 'x'));
  Add(frame.substr(0, kMinBytes - 1));
  Release();
  EXPECT_EQ(output_, "");
  Add(frame.substr(kMinBytes - 1, 1));
  Release();
  EXPECT_EQ(output_, frame.substr(0, kMinBytes));
  EXPECT_FALSE(splitter_.is_at_boundary());
  Add(frame.substr(kMinBytes) + Framed("next"));
  EXPECT_EQ(output_, frame + Framed("next"));
  EXPECT_THAT(visited_, ::testing::ElementsAre("incomplete", "next"));
  EXPECT_TRUE(splitter_.is_at_boundary());
}

TEST_F(MessageSplitterTest, ForwardsCompressedMessageWithoutShowingIt) {
  std::string frame = Framed("drop");
  frame[0] = 1;
  Add(frame);
  EXPECT_EQ(output_, frame);
  EXPECT_THAT(visited_, ::testing::ElementsAre("incomplete"));
}

}  // namespace
}  // namespace synod::balancer
