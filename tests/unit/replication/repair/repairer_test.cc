#include "services/replication/repair/repairer.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/synchronization/notification.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/log/log_files.h"
#include "services/storage/media.h"
#include "services/store/kv/check_values.h"
#include "services/store/kv/model/value_compression.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/watch/hub.h"
#include "tests/support/disk/fault_env.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/watch/recording_stream.h"

namespace synod::repair {
namespace {

// Member 2 has its state on disk. Members 1 and 3 share an intact store.
class RepairerTest : public ::testing::Test {
 protected:
  RepairerTest() {
    machine().SetDamageHandler(&repairer_);
    for (const char* key : {"a", "b"}) Apply(kv::PutRequest{.key = key, .value = ValueOf(key)});
    repairer_.RunOnce();
  }

  static std::string ValueOf(const std::string& key) { return key + std::string(500, '.'); }
  static kv::TxnRequest PutIfUnchanged(const std::string& key) {
    kv::TxnRequest txn;
    kv::Compare& compare = txn.compare.emplace_back();
    compare.key = key;
    compare.target = kv::CompareTarget::kValue;
    compare.value = ValueOf(key);
    txn.success.emplace_back(kv::PutRequest{.key = key, .value = "new"});
    return txn;
  }

  std::shared_ptr<group::State> OpenState() {
    auto state = std::make_shared<group::State>();
    state->engine = storage::OpenRocksdbEngine({.dir = dir_ / "state"}).value();
    state->machine = kv::StateMachine::Open(state->engine.get()).value();
    return state;
  }
  kv::StateMachine& machine() { return *state_.Get()->machine; }

  absl::StatusOr<std::vector<kv::Result>> ApplyLocally(const kv::Request& request,
                                                       const kv::CommandHeader& header = {}) {
    const std::string command = kv::EncodeCommand(request, header);
    const kv::SlotCommands slot{machine().applied().next(), {command}};
    return machine().Apply({&slot, 1});
  }
  kv::Result Apply(const kv::Request& request, const kv::CommandHeader& header = {}) {
    peer_store_.Apply(request, header);
    return ApplyLocally(request, header).value().front();
  }
  kv::Error Get(const std::string& key) {
    return state_.View()->Range({.key = key}).error_or(kv::Error::kNone);
  }

  // Flips a bit of `text` in the values, tables and parity files that contain it.
  void Damage(const std::string& text) {
    ASSERT_TRUE(state_.Get()->engine->Flush().ok());
    for (const auto& entry : std::filesystem::directory_iterator(dir_ / "state")) {
      if (entry.path().filename().string().starts_with("MANIFEST")) continue;
      std::fstream file(entry.path());
      const size_t offset = std::string(std::istreambuf_iterator<char>(file), {}).find(text);
      if (offset != std::string::npos)
        file.seekp(static_cast<std::streamoff>(offset)).put(static_cast<char>(text[0] ^ 1));
    }
  }

  void RunFor(absl::Duration duration) {
    for (const MonotonicTime end = clock_.Monotonic() + duration; clock_.Monotonic() < end;)
      clock_.Advance(repairer_.RunOnce());
  }

  void OnLogLine(absl::string_view line) {
    if (damage_logged_.HasBeenNotified() || !absl::StrContains(line, "state is damaged")) return;
    damage_line_ = std::string(line);
    damage_logged_.Notify();
  }

  NodeStatus Status() {
    NodeStatus status;
    status.self = NodeId(2);
    status.chosen = peer_store_.machine().applied();
    for (const uint64_t id : members_) {
      status.members.emplace_back().id = NodeId(id);
    }
    return status;
  }

  absl::StatusOr<ValueCopy> Fetch(NodeId peer, const kv::VersionId& id, absl::Duration) {
    ++fetch_count_;
    clock_.Advance(round_trip_);
    if (!peers_.contains(peer.value())) return absl::UnavailableError("down");
    const auto value = kv::ReadVersion(*peer_store_.machine().View(), id, /*repair=*/false);
    return ValueCopy{value.ok() ? std::optional(*value) : std::nullopt,
                     peer_store_.machine().applied(), peers_[peer.value()] == kDamaged,
                     peers_[peer.value()] == kIntact};
  }

  enum PeerState { kIntact, kUnverified, kDamaged };
  std::map<uint64_t, PeerState> peers_{{1, kIntact}, {3, kIntact}};  // The reachable ones.
  std::function<void()> on_wait_;
  std::vector<uint64_t> members_{1, 2, 3};
  absl::Duration round_trip_;
  Readers readers_;
  int fetch_count_ = 0;
  int rebuild_count_ = 0;
  const testing::TempDir dir_;
  testing::ManualClock clock_;
  std::string damage_line_;  // The first line that reports a damaged state.
  absl::Notification damage_logged_;
  Logger logger_{LogOptions(), &clock_, std::bind_front(&RepairerTest::OnLogLine, this)};
  kv::Store peer_store_;
  group::AppliedState state_{OpenState()};
  Repairer repairer_{
      {absl::Hours(1), absl::Seconds(1)},
      {&state_, [this] { return Status(); }, std::bind_front(&RepairerTest::Fetch, this),
       [this](auto, auto) { ++rebuild_count_; }, &logger_, &clock_,
       [this](absl::Duration duration) {
         clock_.Advance(duration);
         if (on_wait_) std::exchange(on_wait_, nullptr)();
         return true;
       },
       nullptr, nullptr, [this] { return readers_; }}};
};

TEST_F(RepairerTest, ReadRepairsValueInPlace) {
  Damage(ValueOf("a"));
  peers_.erase(1);
  EXPECT_EQ(state_.View()->Range({.key = "a"}).value().kvs.at(0).value, ValueOf("a"));
  peers_.clear();
  EXPECT_EQ(machine().Hash(), peer_store_.machine().Hash());
  EXPECT_EQ(repairer_.report().recent_repairs, 1u);
}

TEST_F(RepairerTest, ReadRepairsCompressedValueInPlace) {
  kv::Request put = kv::PutRequest{.key = "c", .value = ValueOf("compressed")};
  kv::CompressValues(put);
  ASSERT_NE(std::get<kv::PutRequest>(put).plain_size, 0);
  Apply(put);
  Damage(std::get<kv::PutRequest>(put).value);
  EXPECT_EQ(state_.View()->Range({.key = "c"}).value().kvs.at(0).value, ValueOf("compressed"));
  peers_.clear();
  EXPECT_EQ(machine().Hash(), peer_store_.machine().Hash());
  EXPECT_EQ(repairer_.report().recent_repairs, 1u);
}

TEST_F(RepairerTest, WatchThreadLeavesDamagedValueToAffectedStream) {
  Damage(ValueOf("a"));
  watch::RecordingStream affected;
  watch::RecordingStream other;
  watch::Hub hub([](const kv::Change& change, bool) { return std::string(change.kv.key); });
  hub.Create(&affected, {.key = "a", .start_revision = 2}, 3);
  hub.Create(&other, {.key = "b", .start_revision = 2}, 3);
  hub.RunOnce(*state_.View());
  EXPECT_EQ(affected.TakeResponses(), std::vector<std::string>{"0: large 2"});
  EXPECT_EQ(other.TakeResponses(), std::vector<std::string>{"0: b"});
  EXPECT_EQ(fetch_count_, 0);
}

// Reads one change of the key "a", and collects its previous value, or else its new one.
struct SingleChangeReader final : kv::ChangeReader {
  SingleChangeReader(kv::Revision revision, bool is_delete) : target(revision, is_delete) {}

  Interest InterestIn(kv::Revision revision, absl::string_view key, bool is_delete) override {
    const bool matches = key == "a" && std::pair(revision, is_delete) == target;
    return matches ? Interest::kChangeWithPrevKv : Interest::kNone;
  }
  void OnChange(const kv::Change& change) override {
    values.emplace_back(change.prev_kv.value_or(change.kv).value);
  }
  bool WaitsForRepair() const override { return waits_for_repair; }

  std::pair<kv::Revision, bool> target;
  bool waits_for_repair = false;
  std::vector<std::string> values;
};

TEST_F(RepairerTest, ChangeReaderDecidesWhetherToWaitForRepair) {
  kv::TxnRequest txn;
  txn.success.emplace_back(kv::PutRequest{.key = "a", .value = "new"});
  txn.success.emplace_back(kv::DeleteRangeRequest{.key = "a", .range_end = kv::NulKey()});
  ASSERT_EQ(Apply(txn).revision, 4);
  // The damaged value is the one that was written, the one that was replaced, and the one that
  // preceded the revision of the replaced value.
  SingleChangeReader readers[] = {{2, false}, {4, false}, {4, true}};
  for (SingleChangeReader& reader : readers) {
    SCOPED_TRACE(::testing::PrintToString(reader.target));
    Damage(ValueOf("a"));
    fetch_count_ = 0;
    EXPECT_EQ(state_.View()->Changes({{2, 0}}, reader).error_or(kv::Error::kNone),
              kv::Error::kUnreadable);
    EXPECT_EQ(fetch_count_, 0);
    EXPECT_FALSE(repairer_.may_be_damaged());
    reader.waits_for_repair = true;
    EXPECT_EQ(state_.View()->Changes({{2, 0}}, reader).error_or(kv::Error::kNone),
              kv::Error::kNone);
    EXPECT_EQ(reader.values, std::vector<std::string>{ValueOf("a")});
  }
  EXPECT_EQ(repairer_.report().repaired_total, 3u);
}

TEST_F(RepairerTest, ReadThatMustNotBlockContactsNoPeer) {
  Damage(ValueOf("a"));
  const auto never = [] { return false; };
  EXPECT_EQ(state_.View()
                ->Range({.key = "a"}, {.is_cancelled = never, .may_repair = false})
                .error_or(kv::Error::kNone),
            kv::Error::kCancelled);
  EXPECT_EQ(fetch_count_, 0);
}

TEST_F(RepairerTest, ScrubsLogOnDeviceAndReportsDamageUntilRepaired) {
  storage::FaultEnv env;
  storage::AcceptorLogOptions options{.dir = "log", .cluster = ClusterId(1), .node = NodeId(2)};
  options.segment_bytes = 16 << 10;
  options.spare_segments = 0;
  const auto log = storage::AcceptorLog::Open(&env, options).value();
  Repairer repairer({absl::Seconds(1), absl::Seconds(1)},
                    {&state_, [this] { return Status(); }, nullptr, nullptr, &logger_, &clock_,
                     nullptr, log.get(), [](Slot) {}});
  env.Contents(storage::RecordsPath("log", 1))[10] ^= 1;
  env.on_next_read = [] { EXPECT_TRUE(storage::UncachedReads::is_enabled()); };
  while (repairer.report().scrub_passes_total < 2) clock_.Advance(repairer.RunOnce());
  EXPECT_TRUE(repairer.report().has_damaged_files);
  ASSERT_TRUE(log->Repair().ok());
  repairer.RunOnce();
  EXPECT_FALSE(repairer.report().has_damaged_files);
  EXPECT_EQ(repairer.report().repaired_total, 1u);
}

TEST_F(RepairerTest, RetriesLostValueWithBackoff) {
  Damage(ValueOf("a"));
  peers_.clear();
  for (int i = 0; i < 10; ++i) EXPECT_EQ(Get("a"), kv::Error::kUnreadable);
  EXPECT_EQ(fetch_count_, 2);
  EXPECT_EQ(Get("b"), kv::Error::kNone);
  RunFor(absl::Minutes(2));
  EXPECT_LT(fetch_count_, 50);
  EXPECT_EQ(repairer_.report().lost_values, 1u);
  peers_[3] = kIntact;
  RunFor(absl::Seconds(11));
  EXPECT_EQ(repairer_.report().lost_values, 0u);
  EXPECT_EQ(repairer_.report().repaired_total, 1u);
}

TEST(LostValueErrorTest, DiffersFromOtherUnavailableErrors) {
  EXPECT_TRUE(kv::IsLostValue(kv::LostValueError({})));
  EXPECT_FALSE(kv::IsLostValue(absl::UnavailableError("too many open files")));
}

TEST_F(RepairerTest, HashFailsOnLostValueOrReportsItsOmission) {
  Damage(ValueOf("a"));
  peers_.clear();
  const auto hash = [this](kv::LostValues lost_values) {
    return kv::HashStore(*state_.View(), /*revision=*/0, {[] { return false; }}, lost_values);
  };
  EXPECT_EQ(hash(kv::LostValues::kFail).error_or(kv::Error::kNone), kv::Error::kUnreadable);
  const auto partial = hash(kv::LostValues::kOmit);
  EXPECT_EQ(partial.error_or(kv::Error::kNone), kv::Error::kNone);
  EXPECT_EQ(partial.value().omitted.first_key, "a");
}

TEST_F(RepairerTest, LostValueCostsOnlyTheResponseOfWrite) {
  Damage(ValueOf("a"));
  peers_.clear();
  const kv::DeleteRangeRequest request{.key = "a", .prev_kv = true};
  EXPECT_EQ(Apply(request, {.request_id = "3/x"}).error, kv::Error::kResponseUnreadable);
  const kv::Revision revision = Apply(kv::PutRequest{.key = "a"}).revision;
  EXPECT_EQ(Apply(request, {.request_id = "3/x"}).error, kv::Error::kResponseNotStored);
  Apply(kv::CompactRequest{revision});
  EXPECT_EQ(machine().Hash(), peer_store_.machine().Hash());
  RunFor(absl::Minutes(2));
  EXPECT_EQ(repairer_.report().lost_values, 0u);
}

TEST_F(RepairerTest, CheckedTransactionNeedsNoLostValue) {
  kv::TxnRequest txn = PutIfUnchanged("a");
  txn.compare[0].range_end = "c";  // Fails for "b".
  txn.failure.emplace_back(
      kv::RangeRequest{.key = "a", .range_end = "c", .sort_target = kv::SortTarget::kValue});
  txn.failure.emplace_back(PutIfUnchanged("b"));
  const auto checks =
      kv::CheckValues(*state_.View(), kv::FindValueDependencies(txn), {[] { return false; }});
  Apply(kv::PutRequest{.key = "b", .ignore_value = true});
  for (const char* key : {"a", "b"}) Damage(ValueOf(key));
  const auto response = std::get<kv::TxnResponse>(
      Apply(txn, {.request_id = "3/x", .value_checks = checks.value()}).response);
  EXPECT_EQ(fetch_count_, 0);
  ASSERT_FALSE(response.succeeded);
  EXPECT_TRUE(std::get<kv::TxnResponse>(response.responses.at(1)).succeeded);
  EXPECT_TRUE(Apply(txn, {.request_id = "3/x"}).is_duplicate);
}

TEST_F(RepairerTest, ComparisonUsesValueThatPeerHasReplaced) {
  Damage(ValueOf("a"));
  EXPECT_TRUE(std::get<kv::TxnResponse>(Apply(PutIfUnchanged("a")).response).succeeded);
}

TEST_F(RepairerTest, ComparisonNeedsNewStateIfPeerHasCompactedValue) {
  Damage(ValueOf("a"));
  peer_store_.Compact(peer_store_.Apply(PutIfUnchanged("a")).revision);
  EXPECT_TRUE(absl::IsDataLoss(ApplyLocally(PutIfUnchanged("a")).status()));
}

TEST_F(RepairerTest, ComparisonOutlastsTransientErrorWithoutPeers) {
  peers_.clear();
  Damage(ValueOf("a"));
  on_wait_ = [this] { Damage(ValueOf(std::string(1, 'a' ^ 1))); };  // Flips the bit back.
  EXPECT_TRUE(std::get<kv::TxnResponse>(Apply(PutIfUnchanged("a")).response).succeeded);
  EXPECT_FALSE(on_wait_);
}

TEST_F(RepairerTest, ScrubberRepairsReadableValuesOnly) {
  Apply(kv::CompactRequest{Apply(kv::DeleteRangeRequest{.key = "a"}).revision});
  for (int i = 0; i < 2500; ++i) Apply(kv::PutRequest{.key = std::to_string(i), .value = "v"});
  Apply(kv::PutRequest{.key = "b", .value = ValueOf("newest")});
  for (const char* name : {"a", "b", "newest"}) Damage(ValueOf(name));
  RunFor(absl::Minutes(2));
  EXPECT_EQ(repairer_.report().scrub_passes_total, 1u);
  EXPECT_EQ(repairer_.report().repaired_total, 2u);
  EXPECT_EQ(fetch_count_, 2);
}

TEST_F(RepairerTest, ScrubberFindsDamageAfterLargeValues) {
  for (const size_t size : {1500u << 10, 1500u << 10, 3000u << 10, 0u})
    Apply(kv::PutRequest{.key = "large", .value = std::string(size, 'x')});
  Apply(kv::PutRequest{.key = "c", .value = ValueOf("c")});
  RunFor(absl::Minutes(2));
  EXPECT_EQ(repairer_.report().scrubbed_bytes_total >> 20, 5u);  // Each value is read once.
  Damage(ValueOf("c"));
  RunFor(absl::Hours(1));
  EXPECT_EQ(repairer_.report().repaired_total, 1u);
}

TEST_F(RepairerTest, ReportsRecurringDamageForOneDay) {
  for (int i = 0; i < 3; ++i) {
    EXPECT_FALSE(repairer_.report().is_disk_failing);
    Damage(ValueOf("a"));
    RunFor(absl::Hours(1));
  }
  EXPECT_TRUE(repairer_.report().is_disk_failing);
  RunFor(absl::Hours(24));
  EXPECT_FALSE(repairer_.report().is_disk_failing);
}

TEST_F(RepairerTest, UnconfirmedReadErrorKeepsState) {
  repairer_.OnReadError(absl::DataLossError("transient"));
  RunFor(absl::Minutes(2));
  EXPECT_EQ(rebuild_count_, 0);
}

TEST_F(RepairerTest, RebuildsDamagedTableOnlyIfClusterCanSpareMember) {
  Apply(kv::PutRequest{.key = "marker"});
  Damage("marker");
  for (const auto& peers :
       std::vector<std::map<uint64_t, PeerState>>{{},
                                                  {{1, kIntact}},
                                                  {{1, kUnverified}, {3, kUnverified}},
                                                  {{1, kDamaged}, {3, kDamaged}},
                                                  {{1, kDamaged}, {3, kIntact}}}) {
    peers_ = peers;
    RunFor(absl::Minutes(2));
    EXPECT_TRUE(repairer_.report().is_state_damaged);
    EXPECT_EQ(rebuild_count_, 0);
  }
  EXPECT_EQ(repairer_.report().scrub_passes_total, 0u);
  peers_ = {{1, kIntact}, {3, kDamaged}};
  RunFor(absl::Seconds(2));
  EXPECT_EQ(rebuild_count_, 1);
}

TEST_F(RepairerTest, ScrubberNoticesMissingFilesThatAreStillOpen) {
  ASSERT_TRUE(state_.Get()->engine->Flush().ok());
  ASSERT_EQ(Get("a"), kv::Error::kNone);
  peers_.clear();
  for (const std::string& name :
       {state_.Get()->engine->ListTables().at(0), storage::ValueFileName(1)}) {
    std::filesystem::rename(dir_ / ("state/" + name), dir_ / "moved");
    RunFor(absl::Minutes(62));
    EXPECT_TRUE(repairer_.report().is_state_damaged) << name;
    std::filesystem::rename(dir_ / "moved", dir_ / ("state/" + name));
    RunFor(absl::Minutes(2));
    EXPECT_FALSE(repairer_.report().is_state_damaged) << name;
  }
}

TEST_F(RepairerTest, ReadersDelayRebuildForLimitedTime) {
  readers_.has_reads = true;
  Apply(kv::PutRequest{.key = "marker"});
  Damage("marker");
  repairer_.OnReadError(absl::DataLossError("corrupt block"));
  RunFor(absl::Seconds(50));
  EXPECT_EQ(rebuild_count_, 0);
  RunFor(absl::Seconds(20));
  EXPECT_EQ(rebuild_count_, 1);
}

TEST_F(RepairerTest, BackupDelaysRebuildUntilItStalls) {
  readers_.has_backups = true;
  Apply(kv::PutRequest{.key = "marker"});
  Damage("marker");
  repairer_.OnReadError(absl::DataLossError("corrupt block"));
  for (int step = 0; step < 2; ++step) {
    ++readers_.backup_bytes;
    RunFor(Drain::kMaxBackupPause - absl::Minutes(1));
  }
  EXPECT_EQ(rebuild_count_, 0);
  RunFor(absl::Minutes(2));
  EXPECT_EQ(rebuild_count_, 1);
}

TEST(DrainTest, EndsAlthoughBackupKeepsAdvancing) {
  Drain drain;
  const MonotonicTime start{};
  const MonotonicTime end = start + Drain::kMaxBackupTime;
  drain.Begin({}, start);
  EXPECT_FALSE(drain.IsComplete({.has_backups = true, .backup_bytes = 1}, end - absl::Seconds(1)));
  EXPECT_TRUE(drain.IsComplete({.has_backups = true, .backup_bytes = 2}, end));
}

TEST(DrainTest, LetsEndOfBackupReachClient) {
  Drain drain;
  const MonotonicTime start{};
  drain.Begin({.has_backups = true}, start);
  EXPECT_FALSE(drain.IsComplete({.backup_bytes = 1}, start + absl::Seconds(5)));
  EXPECT_TRUE(drain.IsComplete({.backup_bytes = 1}, start + absl::Seconds(10)));
}

TEST_F(RepairerTest, VerificationForPeerRepairsValuesFirst) {
  Damage(ValueOf("a"));
  EXPECT_FALSE(repairer_.RequestVerification());
  RunFor(absl::Seconds(1));
  EXPECT_TRUE(repairer_.RequestVerification());
  EXPECT_EQ(repairer_.report().repaired_total, 1u);
  RunFor(absl::Minutes(1));
  EXPECT_FALSE(repairer_.RequestVerification());
}

TEST_F(RepairerTest, ReadErrorRevokesVerification) {
  EXPECT_FALSE(repairer_.RequestVerification());
  RunFor(absl::Seconds(1));
  ASSERT_TRUE(repairer_.RequestVerification());
  repairer_.OnReadError(absl::DataLossError("transient"));
  EXPECT_FALSE(repairer_.RequestVerification());
  RunFor(absl::Seconds(6));
  EXPECT_TRUE(repairer_.RequestVerification());
}

TEST_F(RepairerTest, ReadErrorInvalidatesRunningVerification) {
  ASSERT_TRUE(state_.Get()->engine->Flush().ok());
  EXPECT_FALSE(repairer_.RequestVerification());
  ASSERT_EQ(repairer_.RunOnce(), absl::ZeroDuration()) << "the verification must be unfinished";
  repairer_.OnReadError(absl::DataLossError("in a table that has been verified"));
  RunFor(absl::Seconds(1));
  EXPECT_FALSE(repairer_.RequestVerification());
  RunFor(absl::Seconds(6));
  EXPECT_TRUE(repairer_.RequestVerification());
}

TEST_F(RepairerTest, FailedStateDoesNotAdviseBackupFromRunningMember) {
  repairer_.OnStateFailed(absl::DataLossError("unreadable"));
  damage_logged_.WaitForNotification();
  EXPECT_THAT(damage_line_, ::testing::HasSubstr("the member will restart"));
  EXPECT_THAT(damage_line_, ::testing::Not(::testing::HasSubstr("snapshot save")));
}

TEST_F(RepairerTest, VerificationWaitsForOnlyCopyOnReturningPeer) {
  peers_.clear();
  Damage(ValueOf("a"));
  EXPECT_EQ(Get("a"), kv::Error::kUnreadable);
  RunFor(absl::Seconds(30));
  for (const int count = fetch_count_; fetch_count_ == count;) RunFor(absl::Seconds(1));
  peers_[1] = kDamaged;  // The next retry is a whole backoff away.
  while (!repairer_.RequestVerification()) RunFor(absl::Seconds(1));
  EXPECT_EQ(repairer_.report().lost_values, 0u);
}

TEST_F(RepairerTest, ValueWithoutAnyCopyOnlyDelaysVerification) {
  peers_.clear();
  Damage(ValueOf("a"));
  for (int i = 0; i < 40 && !repairer_.RequestVerification(); ++i) RunFor(absl::Seconds(1));
  EXPECT_TRUE(repairer_.RequestVerification());
  EXPECT_EQ(repairer_.report().lost_values, 1u);
}

class WidespreadDamageTest : public RepairerTest {
 protected:
  WidespreadDamageTest() {
    round_trip_ = absl::Milliseconds(100);
    for (int i = 0; i < 100; ++i)
      Apply(kv::PutRequest{.key = KeyOf(i), .value = ValueOf(KeyOf(i))});
    for (int i = 0; i < 100; ++i) Damage(ValueOf(KeyOf(i)));
    for (int i = 0; i < 70; ++i) EXPECT_EQ(Get(KeyOf(i)), kv::Error::kNone);
    EXPECT_TRUE(repairer_.report().is_state_damaged);
  }
  static std::string KeyOf(int index) { return "key" + std::to_string(index); }
};

TEST_F(WidespreadDamageTest, IsRepairedInPlaceIfClusterCannotSpareMember) {
  peers_.erase(3);
  repairer_.RunOnce();
  EXPECT_TRUE(repairer_.report().is_draining);
  RunFor(absl::Minutes(2));
  EXPECT_FALSE(repairer_.report().is_state_damaged || repairer_.report().is_draining);
  EXPECT_EQ(repairer_.report().repaired_total, 100u);
  EXPECT_EQ(rebuild_count_, 0);
}

TEST_F(WidespreadDamageTest, RebuildsOneOfTwoMembers) {
  members_ = {1, 2};
  RunFor(absl::Seconds(10));
  EXPECT_EQ(rebuild_count_, 1);
}

}  // namespace
}  // namespace synod::repair
