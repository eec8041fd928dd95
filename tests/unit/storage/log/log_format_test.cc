// Checks the exact bytes, including checksums, of an encoded batch, record identifier and manifest.
// The fields are described in record_codec.h and manifest.h in services/storage/log.
// Existing data directories contain these encodings, so a change to the expected bytes requires a
// new format version (see docs/internals/storage.md).
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <xxhash.h>

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "services/storage/env.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/manifest.h"
#include "services/storage/log/record_codec.h"
#include "services/storage/sealed.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

constexpr LogIdentity kSampleLog{ClusterId(0xc1), NodeId(7)};
constexpr SegmentIdentity kSampleSegment{kSampleLog.cluster, kSampleLog.node, 3};
constexpr uint64_t kSampleSequence = 4;  // The batch's sequence number.
constexpr uint64_t kSampleOrdinal = 6;   // The record's index in its segment.

constexpr absl::string_view kDescriptorHex =
    "0100000000000000"                  // Kind.
    "0100000000000000"                  // Group number.
    "1100000000000000"                  // Slot.
    "05000000000000000200000000000000"  // Ballot.
    "1000000000000000"                  // Chosen-through hint.
    "601000001c000000"                  // Offset and length of the value.
    "4f0a3d5c0c8186c8";                 // Checksum of the value.

// The same record descriptor as in kDescriptorHex, but for Paxos group 2.
constexpr absl::string_view kOtherGroupDescriptorHex =
    "0100000000000000020000000000000011000000000000000500000000000000"
    "02000000000000001000000000000000601000001c00000045d72a7f84afc18a";

// Returns an unpadded batch that contains one record.
std::string BatchHex(absl::string_view checksum, absl::string_view descriptor) {
  return absl::StrCat(checksum,
                      "53594e4201000000"   // Magic and number of records.
                      "0400000000000000"   // Sequence number.
                      "7c00000000000000",  // Batch length and a zero field.
                      descriptor, "010200000000000000090000000000000003000000616263ca204e03");
}

std::string IdentifierHex(absl::string_view descriptor, absl::string_view checksum) {
  return absl::StrCat(
      "0400000000000000"   // Sequence number.
      "0010000000000000",  // Offset of the batch.
      descriptor, checksum);
}

EncodedBatch EncodeSampleBatch() {
  const LogRecord record{{RecordKind::kAccepted, Slot(0x11), {5, NodeId(2)}},
                         Slot(0x10),
                         paxos::Value::FromCommands({{{NodeId(2), 9}, "abc"}})};
  return EncodeBatch(kSampleSegment, kSegmentHeaderBytes, kSampleSequence, {record});
}

std::string FromHex(absl::string_view hex) {
  std::string bytes;
  for (size_t i = 0; i < hex.size(); i += 2)
    bytes += static_cast<char>(std::stoi(std::string(hex.substr(i, 2)), nullptr, 16));
  return bytes;
}

std::optional<BatchHeader> DecodeFirstBatch(absl::string_view hex) {
  const std::string segment = std::string(kSegmentHeaderBytes, '\0') + FromHex(hex);
  return DecodeBatchHeader(kSampleSegment, kSegmentHeaderBytes, segment);
}

TEST(RecordFormatTest, BatchEncodingIsStable) {
  const std::string hex = BatchHex("b39ab9e70ac68b41", kDescriptorHex);
  const std::string padding(2 * kSectorBytes - hex.size(), '0');
  const EncodedBatch batch = EncodeSampleBatch();
  EXPECT_EQ(absl::BytesToHexString(batch.bytes), hex + padding);
  const std::optional<BatchHeader> decoded = DecodeFirstBatch(hex);
  ASSERT_TRUE(decoded.has_value());
  EXPECT_EQ(decoded->records, batch.header.records);
}

TEST(RecordFormatTest, IdentifierEncodingIsStable) {
  const std::string hex = IdentifierHex(kDescriptorHex, "65c4e6ae51d19d75");
  const RecordIdentifier identifier{kSampleSequence, kSegmentHeaderBytes,
                                    EncodeSampleBatch().header.records.front()};
  EXPECT_EQ(absl::BytesToHexString(EncodeIdentifier(kSampleSegment, kSampleOrdinal, identifier)),
            hex);
  EXPECT_EQ(DecodeIdentifier(kSampleSegment, kSampleOrdinal, FromHex(hex)), identifier);
}

// The checksums in this test are valid, so decoding fails only because of the group number.
TEST(RecordFormatTest, TreatsOtherGroupNumberAsCorrupt) {
  EXPECT_FALSE(DecodeFirstBatch(BatchHex("020cd2bf193d35a8", kOtherGroupDescriptorHex)));
  const std::string identifier =
      FromHex(IdentifierHex(kOtherGroupDescriptorHex, "53b7a9c9054bbe17"));
  EXPECT_FALSE(DecodeIdentifier(kSampleSegment, kSampleOrdinal, identifier));
}

// The part of a manifest that precedes the acceptor entries.
constexpr absl::string_view kManifestPrefixHex =
    "0500000000000000"                           // Generation.
    "5712000000000000"                           // Incarnation.
    "0100000003000000000000000400000000000000"   // One segment.
    "0100000006000000000000000800000000000000";  // One range of lost batches.

constexpr absl::string_view kAcceptorHex =
    "05000000000000000200000000000000"          // Promised ballot.
    "1000000000000000"                          // Truncated-through slot.
    "01"                                        // May-vote flag.
    "0100000008000000000000001700000000000000"  // One peer incarnation.
    "04000000000000000900000000000000"          // Lost-through ballot.
    "01";                                       // Repaired flag.

class ManifestFormatTest : public ::testing::Test {
 protected:
  static ManifestState SampleState() {
    ManifestState state;
    state.incarnation = 0x1257;
    state.segments.push_back({3, 4});
    state.lost_batches.Add({6, 8});
    state.acceptor = {.promised = {5, NodeId(2)},
                      .truncated_through = Slot(0x10),
                      .may_vote = true,
                      .incarnations = {{NodeId(8), 0x17}},
                      .lost_through = {4, NodeId(9)},
                      .repaired = true};
    return state;
  }

  // Writes the first of the two manifest copies, with a valid checksum. `entries_hex` holds the
  // number of acceptor entries, followed by the entries.
  void WriteFirstCopy(absl::string_view entries_hex) {
    const std::array<uint64_t, 3> location = {kSampleLog.cluster.value(), kSampleLog.node.value(),
                                              0};
    const std::string body = FromHex(absl::StrCat(kManifestPrefixHex, entries_hex));
    testing::WriteFile(path_,
                       Seal("SYNODMN3", body, XXH3_64bits(location.data(), sizeof location)));
  }

  absl::StatusOr<std::unique_ptr<Manifest>> Open() {
    return Manifest::Open(Env::Posix(), dir_.path(), kSampleLog);
  }

  testing::TempDir dir_;
  const std::string path_ = ManifestPath(dir_.path(), 'a');
};

TEST_F(ManifestFormatTest, EncodingIsStable) {
  // Each write of a manifest copy increments the generation number. Create() and Open() each write
  // both copies, so the first copy that Store() writes has generation 5.
  ASSERT_TRUE(Manifest::Create(Env::Posix(), dir_.path(), kSampleLog, 0x1257).ok());
  ASSERT_TRUE(Open().value()->Store(SampleState()).ok());
  const std::string hex = absl::StrCat("53594e4f444d4e3382000000",  // Magic and length.
                                       kManifestPrefixHex,
                                       "010000000100000000000000",  // One entry, for group 1.
                                       kAcceptorHex, "68c455c0faff5b26");
  EXPECT_EQ(absl::BytesToHexString(testing::ReadFile(path_).substr(0, hex.size() / 2)), hex);
  EXPECT_EQ(Open().value()->state(), SampleState());
}

TEST_F(ManifestFormatTest, ReadsManifestWithoutAcceptorEntry) {
  WriteFirstCopy("00000000");
  ManifestState expected = SampleState();
  expected.acceptor = {};
  EXPECT_EQ(Open().value()->state(), expected);
}

TEST_F(ManifestFormatTest, RejectsOtherGroupNumberWithoutModifyingFile) {
  WriteFirstCopy(absl::StrCat("02000000",                        // Two entries.
                              "0100000000000000", kAcceptorHex,  // Group 1.
                              "0200000000000000", kAcceptorHex));
  const std::string contents = testing::ReadFile(path_);
  const absl::Status status = Open().status();
  EXPECT_TRUE(absl::IsFailedPrecondition(status)) << status;
  EXPECT_THAT(std::string(status.message()),
              ::testing::HasSubstr("manifest-a: unsupported Paxos group 2 (expected 1)"));
  EXPECT_EQ(testing::ReadFile(path_), contents);
}

}  // namespace
}  // namespace synod::storage
