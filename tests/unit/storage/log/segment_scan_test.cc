#include "services/storage/log/segment_scan.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/log_model.h"

namespace synod::storage {
namespace {

using ::testing::IsEmpty;

TEST(SegmentScanTest, ReportsSequenceGapInLastSegment) {
  const SegmentIdentity segment{ClusterId(1), NodeId(1), 1};
  const LogRecord record{{RecordKind::kAccepted, Slot(1), {1, NodeId(1)}}, Slot(), ValueOf(1)};
  std::string records(kSegmentHeaderBytes, '\0');
  records += EncodeBatch(segment, records.size(), 7, {record}).bytes;  // Sequence number 7.
  EXPECT_THAT(ScanSegment(segment, 7, std::nullopt, records, "").damage, IsEmpty());
  const SegmentScan scan = ScanSegment(segment, 6, std::nullopt, records, "");
  EXPECT_EQ(scan.damage.size(), 1) << "batch 6 was lost";
  ASSERT_EQ(scan.batches.size(), 2);
  EXPECT_EQ(scan.batches[0].sequences, (SequenceRange{6, 7}));
  EXPECT_FALSE(scan.batches[0].complete);
  EXPECT_EQ(ScanSegment(segment, 7, 9, records, "").batches.back().sequences, (SequenceRange{8, 9}))
      << "batch 8 was lost, because the next segment begins with batch 9";
  EXPECT_THAT(ScanSegment(segment, 7, 7, records, "").batches, IsEmpty())
      << "batch 7 was never acknowledged";
}

// Each record's slot and ballot are stored twice: in the batch header and in the identifiers file.
// If the header is lost, the scan can list every vote in the batch only if all of those entries are
// intact.
TEST(SegmentScanTest, BatchWithoutHeaderNeedsAllIdentifiers) {
  const SegmentIdentity segment{ClusterId(1), NodeId(1), 1};
  std::vector<LogRecord> batch;
  for (uint64_t slot = 1; slot <= 3; ++slot) {
    batch.push_back(
        {{RecordKind::kAccepted, Slot(slot), {1, NodeId(1)}}, Slot(), ValueOf(slot, 64 * slot)});
  }
  const EncodedBatch encoded = EncodeBatch(segment, kSegmentHeaderBytes, 1, batch);
  const std::string records(16 << 10, '\0');
  std::string all_identifiers;
  for (const RecordDescriptor& record : encoded.header.records) {
    all_identifiers += EncodeIdentifier(segment, all_identifiers.size() / kIdentifierBytes,
                                        {1, kSegmentHeaderBytes, record});
  }
  for (int lost_index = -1; lost_index < 3; ++lost_index) {
    std::string identifiers = all_identifiers;
    if (lost_index >= 0) identifiers[static_cast<size_t>(lost_index) * kIdentifierBytes + 5] ^= 1;
    const SegmentScan scan = ScanSegment(segment, 1, std::nullopt, records, identifiers);
    ASSERT_EQ(scan.batches.size(), 1);
    EXPECT_EQ(scan.batches[0].complete, lost_index < 0) << lost_index;
    EXPECT_EQ(scan.batches[0].records.size(), lost_index < 0 ? 3 : 2) << lost_index;
  }
}

}  // namespace
}  // namespace synod::storage
