// Fuzzes the envelope of archived objects and encrypted snapshots. Each input is read as it is, and
// again with corrected checksums, so that mutations reach the header, the cipher and zstd. All
// readers must agree, and an encrypted envelope must never yield contents that were not sealed.
#include <string>
#include <vector>

#include "common/base/check.h"
#include "services/tools/archive/envelope.h"
#include "tests/fuzz/target.h"
#include "tests/support/envelope_frames.h"

namespace synod::fuzz {
namespace envelopes {

constexpr char kName[] = "a/b";
constexpr size_t kMaxBytes = 1 << 20;
constexpr size_t kSeedBytes = 300'000;

// The key is fixed, so that the corpus stays valid between runs.
const std::vector<archive::Identity>& Identities() {
  static const auto& identities = *new auto(*archive::Identity::ParseFile(
      "synod-secret-000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1faefb1bd2"));
  return identities;
}

void CheckEnvelope(absl::string_view input) {
  const auto read = [input](uint64_t offset, size_t bytes) {
    return std::string(absl::ClippedSubstr(input, offset, bytes));
  };
  const auto info = archive::VerifyEnvelope(kName, input);
  const auto contents = archive::Unseal(kName, input, Identities(), kMaxBytes);
  const auto file = archive::OpenEnvelope(kName, read, Identities());
  SYNOD_CHECK(contents.ok() == (file.ok() && file->bytes <= kMaxBytes)) << contents.status();
  if (!contents.ok()) return;
  SYNOD_CHECK(info.ok()) << info.status();
  const size_t offset = contents->size() / 3;
  SYNOD_CHECK(*file->read(offset, kMaxBytes) == contents->substr(offset));
  SYNOD_CHECK(info->recipients.empty() || *contents == std::string(kSeedBytes, 'x'));
}

void RunEnvelope(absl::string_view input) {
  CheckEnvelope(input);
  CheckEnvelope(testing::JoinEnvelope(testing::SplitEnvelope(input)));
}

std::vector<std::string> EnvelopeSeeds() {
  const std::string contents(kSeedBytes, 'x');
  return {archive::Seal(kName, "", {}), archive::Seal(kName, contents + "some other text", {}),
          archive::Seal(kName, contents, {Identities().front().recipient()})};
}

}  // namespace envelopes

const Target kEnvelopes{"envelopes", envelopes::RunEnvelope, envelopes::EnvelopeSeeds};

}  // namespace synod::fuzz
