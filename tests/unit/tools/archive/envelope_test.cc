#include "services/tools/archive/envelope.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/random.h"
#include "tests/support/envelope_frames.h"

namespace synod::archive {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class EnvelopeTest : public ::testing::Test {
 protected:
  static constexpr size_t kChunk = 128 << 10;

  static std::string Noise(size_t bytes) {
    Random random(bytes);
    std::string noise;
    while (noise.size() < bytes) AppendFixed(noise, random.Next());
    return noise.substr(0, bytes);
  }

  std::string ErrorOf(absl::string_view envelope, const char* name = "a") const {
    return Unseal(name, envelope, {alice_}, 10 * kChunk).status().ToString();
  }

  const Identity alice_ = Identity::Generate();
  const Identity bob_ = Identity::Generate();
  const std::vector<Recipient> both_ = {alice_.recipient(), bob_.recipient()};
};

TEST_F(EnvelopeTest, RoundTripsSizesAroundChunkBoundaries) {
  for (const size_t size : {size_t{0}, size_t{1}, kChunk - 1, kChunk, kChunk + 1, 3 * kChunk}) {
    const std::string contents = Noise(size);
    EXPECT_TRUE(Unseal("a", Seal("a", contents, {}), {}, size).value() == contents) << size;
    const std::string encrypted = Seal("a", contents, both_);
    EXPECT_LT(encrypted.size(), size + 1000);
    for (const Identity& identity : {alice_, bob_}) {
      EXPECT_TRUE(Unseal("a", encrypted, {identity}, size).value() == contents) << size;
    }
  }
}

TEST_F(EnvelopeTest, EncryptionHidesContents) {
  EXPECT_THAT(Seal("a", Noise(32), {}), HasSubstr(Noise(32)));
  EXPECT_THAT(Seal("a", Noise(32), both_), Not(HasSubstr(Noise(32))));
}

TEST_F(EnvelopeTest, DistinguishesMissingAndWrongKeys) {
  const std::string envelope = Seal("a", "text", {bob_.recipient()});
  EXPECT_TRUE(absl::IsUnauthenticated(Unseal("a", envelope, {}, 4).status()));
  EXPECT_THAT(ErrorOf(envelope), HasSubstr("PERMISSION_DENIED: wrong key: encrypted for " +
                                           bob_.recipient().Abbreviation()));
  EXPECT_TRUE(Unseal("a", envelope, {alice_, bob_}, 4).ok());
  EXPECT_EQ(VerifyEnvelope("a", envelope)->recipients.size(), 1u);
}

TEST_F(EnvelopeTest, ReportsEveryDamagedByteAndEveryTruncationWithoutKey) {
  const std::string envelope = Seal("a", std::string(2 * kChunk + 1, 'x'), both_);
  for (size_t i = 0; i < envelope.size(); ++i) {
    std::string damaged = envelope;
    damaged[i] ^= static_cast<char>(1 << i % 8);
    EXPECT_THAT(ErrorOf(damaged), HasSubstr("DATA_LOSS: damaged")) << i;
    EXPECT_THAT(ErrorOf(envelope.substr(0, i)), HasSubstr("DATA_LOSS: truncated")) << i;
    EXPECT_TRUE(absl::IsDataLoss(VerifyEnvelope("a", damaged).status())) << i;
    EXPECT_TRUE(absl::IsDataLoss(VerifyEnvelope("a", envelope.substr(0, i)).status())) << i;
  }
  EXPECT_THAT(ErrorOf(envelope + "x"), HasSubstr("data after the end"));
  EXPECT_THAT(ErrorOf(envelope, "b"), HasSubstr("DATA_LOSS: renamed"));
}

TEST_F(EnvelopeTest, DetectsTamperingWithCorrectedChecksums) {
  auto frames = testing::SplitEnvelope(Seal("a", Noise(3 * kChunk), both_));
  ASSERT_EQ(ErrorOf(testing::JoinEnvelope(frames)), "OK");
  const auto is_rejected = HasSubstr("authentication failed");
  EXPECT_THAT(ErrorOf(testing::JoinEnvelope({frames[0], frames[1], frames[2]})), is_rejected);
  EXPECT_THAT(ErrorOf(testing::JoinEnvelope({frames[0], frames[1], frames[3]})), is_rejected);
  EXPECT_THAT(ErrorOf(testing::JoinEnvelope({frames[0]})), HasSubstr("invalid header"));
  frames[0][frames[0].find('a')] = 'b';
  EXPECT_THAT(ErrorOf(testing::JoinEnvelope(frames), "b"), is_rejected);
}

TEST_F(EnvelopeTest, RejectsLaterFormat) {
  auto frames = testing::SplitEnvelope(Seal("a", "", {}));
  frames[0][0] = 2;
  EXPECT_THAT(ErrorOf(testing::JoinEnvelope(frames)), HasSubstr("UNIMPLEMENTED"));
}

TEST_F(EnvelopeTest, BoundsDecompression) {
  const std::string envelope = Seal("a", std::string(10 * kChunk + 1, 'x'), {});
  EXPECT_LT(envelope.size(), 1000u);
  EXPECT_THAT(ErrorOf(envelope), HasSubstr("the contents exceed"));
}

TEST_F(EnvelopeTest, ReadsAtRandomOffsets) {
  const std::string contents = Noise(5 * kChunk + 7);
  const std::string envelope = Seal("a", contents, both_);
  const auto file = OpenEnvelope(
      "a", [&](uint64_t offset, size_t bytes) { return envelope.substr(offset, bytes); }, {bob_});
  ASSERT_EQ(file.value().bytes, contents.size());
  Random random(1);
  for (int i = 0; i < 100; ++i) {
    const size_t offset = random.Below(7 * kChunk);
    const size_t bytes = random.Below(3 * kChunk);
    ASSERT_TRUE(file->read(offset, bytes).value() == absl::ClippedSubstr(contents, offset, bytes));
  }
}

TEST_F(EnvelopeTest, RejectsMistypedRecipient) {
  const std::string text = alice_.recipient().ToString();
  EXPECT_EQ(Recipient::Parse(text)->ToString(), text);
  for (size_t i = 0; i < text.size(); ++i) {
    std::string mistyped = text;
    mistyped[i] = text[i] == '0' ? '1' : '0';
    EXPECT_FALSE(Recipient::Parse(mistyped).ok()) << i;
    EXPECT_FALSE(Recipient::Parse(text.substr(0, i)).ok()) << i;
  }
  EXPECT_THAT(Recipient::Parse(alice_.ToFile()).status().ToString(), HasSubstr("is a secret key"));
}

TEST_F(EnvelopeTest, KeyFilesCanBeConcatenated) {
  const auto identities = Identity::ParseFile(alice_.ToFile() + bob_.ToFile());
  EXPECT_EQ(identities.value().at(1).ToFile(), bob_.ToFile());
  EXPECT_FALSE(Identity::ParseFile("# Empty\n").ok());
  EXPECT_FALSE(Identity::ParseFile(alice_.recipient().ToString()).ok());
}

}  // namespace
}  // namespace synod::archive
