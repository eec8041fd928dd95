// Tests that restoring a backup reproduces the original store, except for its revision history.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "etcd/mvcc.pb.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/store/etcd_snapshot/bolt_writer.h"
#include "services/store/etcd_snapshot/etcd_store.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/model/value_compression.h"
#include "services/store/kv/shard/placement.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/store/etcd_snapshot/in_memory_file.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::etcd_snapshot {
namespace {

using ::testing::HasSubstr;

class BackupTest : public ::testing::Test {
 protected:
  // Returns a backup of `store` without the trailing SHA-256 hash.
  std::string CreateBackup(kv::Store& store, size_t memory_bytes = 16 << 20) {
    auto stream = BackupStream::Create(*store.machine().View(),
                                       {.dir = dir_.path(), .memory_bytes = memory_bytes},
                                       [] { return false; });
    SYNOD_CHECK(stream.ok()) << stream.status();
    const uint64_t total_bytes = (*stream)->bytes_left();
    std::string file;
    std::string last_chunk;
    for (std::string chunk; !(chunk = (*stream)->Next().value()).empty(); last_chunk = chunk) {
      file += last_chunk;
    }
    EXPECT_EQ(file.size(), total_bytes);
    Sha256 hash;
    hash.Add(file);
    EXPECT_EQ(last_chunk, hash.Finish());
    return file;
  }

  const testing::TempDir dir_;
};

TEST(FormatKeyListTest, EscapesKeysAndLimitsLength) {
  EXPECT_EQ(FormatKeyList({.keys = {"a", "\n\xff"}}), R"("a", "\n\xff")");
  EXPECT_EQ(FormatKeyList({{"d"}, {kv::Span{"a", "c"}, kv::Span{"x", ""}}}),
            R"(["a", "c"), ["x", end), "d")");
  const std::string list =
      FormatKeyList({std::vector<std::string>(100, std::string(9000, '\xff'))});
  EXPECT_THAT(list, ::testing::EndsWith("\\xff\"... and 99 more"));
  EXPECT_LT(list.size(), 2048u);
}

// A store restored from a backup.
class RestoredStore {
 public:
  explicit RestoredStore(const std::string& file, kv::Revision revision_bump = 1)
      : disk_(std::make_shared<storage::MemoryDisk>()) {
    {
      const auto engine = storage::OpenMemoryEngine(disk_).value();
      const auto backup = OpenInMemory(file);
      SYNOD_CHECK(backup.ok()) << backup.status();
      status_ = Import(*backup, {revision_bump, Slot(1), "members"}, engine.get());
      if (!status_.ok()) return;
    }
    // Reopen the engine to discard any writes that Import() did not make durable.
    engine_ = storage::OpenMemoryEngine(disk_).value();
    machine_ = kv::StateMachine::Open(engine_.get()).value();
  }

  const absl::Status& status() const { return status_; }
  kv::StateMachine& machine() { return *machine_; }
  std::shared_ptr<const kv::ReadView> View() { return machine_->View(); }

 private:
  const std::shared_ptr<storage::MemoryDisk> disk_;
  absl::Status status_;
  std::unique_ptr<storage::Engine> engine_;
  std::unique_ptr<kv::StateMachine> machine_;
};

std::string DumpStore(const kv::ReadView& view) {
  std::string text = kv::Text(view.Range({.key = kv::NulKey(), .range_end = kv::NulKey()}));
  for (const kv::Lease& lease : kv::ListLeases(view, 0, 100).value()) {
    absl::StrAppend(
        &text, "\nlease ", lease.id, " ", lease.ttl, " ", lease.remaining_ttl, ": ",
        absl::StrJoin(kv::KeysOfLease(view, lease.id, {[] { return false; }}).value(), " "));
  }
  return text;
}

TEST_F(BackupTest, PreservesKeysRevisionsAndLeases) {
  for (const uint64_t seed : {1, 2, 3}) {
    kv::Store store;
    kv::RandomRequests requests{Random(seed)};
    for (int i = 0; i < 2000; ++i) {
      const kv::Request request = requests.Command(store.revision());
      // Skip alarms, which would cause other requests to be rejected.
      if (!std::holds_alternative<kv::AlarmRequest>(request)) store.Apply(request);
    }
    RestoredStore restored(CreateBackup(store, 1000));
    ASSERT_TRUE(restored.status().ok()) << restored.status();
    EXPECT_EQ(DumpStore(*restored.View()), DumpStore(*store.machine().View()));
    EXPECT_EQ(restored.View()->revision(), store.revision() + 1);
    EXPECT_EQ(restored.machine().applied(), Slot(1));
    EXPECT_EQ(restored.machine().configurations(), "members");
  }
}

// A store that exceeds the page cache would otherwise wait for the disk once per key.
TEST_F(BackupTest, ReadsScatteredValuesInFewRequests) {
  constexpr int kKeys = 2000;
  kv::Store store;
  for (int i = 0; i < kKeys; ++i) store.Put(absl::StrCat(i * 997 % kKeys), std::string(200, 'v'));
  int checks = 0;  // Each read of the value log checks for cancellation.
  const auto stream = BackupStream::Create(*store.machine().View(), {.dir = dir_.path()},
                                           [&checks] { return ++checks < 0; });
  ASSERT_TRUE(stream.ok()) << stream.status();
  EXPECT_LT(checks, kKeys / 10);
}

TEST_F(BackupTest, PreservesUsersAndRoles) {
  kv::Store store;
  for (const kv::AuthChange& change : std::initializer_list<kv::AuthChange>{
           kv::AddUser{"root", "hash"}, kv::GrantRole{"root", "root"}, kv::AddRole{"reader"},
           kv::GrantPermission{"reader", {kv::PermissionType::kRead, "a", "c"}},
           kv::GrantPermission{"reader", {kv::PermissionType::kReadWrite, "d"}},
           kv::AddUser{"ann", "", /*no_password=*/true}, kv::GrantRole{"ann", "reader"},
           kv::EnableAuth{"key"}}) {
    ASSERT_EQ(store.Apply(kv::AuthRequest{change}).error, kv::Error::kNone);
  }
  const std::string file = CreateBackup(store);
  RestoredStore restored(file);
  ASSERT_TRUE(restored.status().ok()) << restored.status();
  const auto view = restored.View();
  const kv::AuthStore& auth = view->auth();
  EXPECT_TRUE(auth.enabled());
  EXPECT_EQ(auth.FindUser("root")->password_hash, "hash");
  // Tokens issued by the old cluster must be invalid.
  EXPECT_GT(auth.FindUser("root")->credential_revision, store.machine().View()->auth().revision());
  EXPECT_TRUE(auth.FindUser("ann")->no_password);
  EXPECT_EQ(auth.FindUser("ann")->roles, std::vector<std::string>{"reader"});
  EXPECT_EQ(auth.roles(), store.machine().View()->auth().roles());
  EXPECT_EQ(auth.token_key(), "") << "the token signing key must not be derivable from the backup";
}

TEST_F(BackupTest, FileHoldsPlainValuesAndRestoreCompressesThem) {
  const std::string value(100'000, 'v');
  kv::Request put = kv::PutRequest{.key = "a", .value = value, .lease = 7};
  kv::CompressValues(put);
  kv::Store store;
  store.Apply(kv::LeaseGrantRequest{7, 60});
  store.Apply(put);
  mvccpb::KeyValue expected;
  expected.set_key("a");
  expected.set_create_revision(2);
  expected.set_mod_revision(2);
  expected.set_version(1);
  expected.set_value(value);
  expected.set_lease(7);
  const std::string file = CreateBackup(store);
  EXPECT_NE(file.find(expected.SerializeAsString()), std::string::npos);

  RestoredStore restored(file);
  EXPECT_EQ(restored.View()->cluster_version(), 2u);
  EXPECT_TRUE(restored.View()->Range({.key = "a"}).value().kvs.at(0).value == value);
  EXPECT_LT(kv::ReadVersion(*restored.View(), {"a", {2, 0}}, /*repair=*/false)->size(), 1000u);
}

TEST_F(BackupTest, OmitsWritesMadeAfterBackup) {
  kv::Store store;
  store.Put("a", std::string(10'000, 'x'));  // Large values are stored separately.
  const std::string file = CreateBackup(store);
  store.Put("a", "later");
  RestoredStore restored(file);
  EXPECT_EQ(restored.View()->Range({.key = "a"}).value().kvs[0].value, std::string(10'000, 'x'));
}

TEST_F(BackupTest, BumpsRevisionAndMarksHistoryCompacted) {
  kv::Store store;
  store.Put("a", "1");
  RestoredStore restored(CreateBackup(store), 1000);
  const auto view = restored.View();
  EXPECT_EQ(view->revision(), 1002);
  EXPECT_EQ(view->Range({.key = "a", .revision = 1001}).error_or(kv::Error::kNone),
            kv::Error::kCompacted);
  EXPECT_EQ(view->Range({.key = "a"}).value().kvs[0].mod_revision, 2);
}

// A restore must build the same internal structures (key counts, lease index and storage for large
// values) as ordinary writes do.
TEST_F(BackupTest, RestoredStoreAcceptsWrites) {
  kv::Store store;
  store.Apply(kv::LeaseGrantRequest{7, 60});
  for (int i = 0; i < 2000; ++i) {
    store.Apply(kv::PutRequest{.key = absl::StrCat("k", i), .value = "v", .lease = i % 2 * 7});
  }
  RestoredStore restored(CreateBackup(store));
  const auto apply = [&](const kv::Request& request) {
    const std::string command = kv::EncodeCommand(request);
    const kv::SlotCommands slot{restored.machine().applied().next(), {command}};
    return restored.machine().Apply({&slot, 1}).value()[0];
  };
  EXPECT_EQ(std::get<kv::LeaseRevokeResponse>(
                apply(kv::LeaseRevokeRequest{.id = 7, .allow_large = true}).response)
                .keys,
            1000);
  const auto delete_result = apply(kv::DeleteRangeRequest{.key = "k", .range_end = "l"});
  EXPECT_EQ(std::get<kv::DeleteRangeResponse>(delete_result.response).deleted, 1000);
  EXPECT_EQ(restored.View()->Range({.key = "k2", .revision = 2003}).value().kvs[0].version, 1);
}

TEST_F(BackupTest, RejectsRequestIdsFromBeforeRestore) {
  const kv::PutRequest put{.key = "k"};
  kv::Store store;
  store.Apply(put, {.request_id = "1/x"});
  RestoredStore restored(CreateBackup(store));
  const auto write = [&](const std::string& request_id) {
    const std::string command = kv::EncodeCommand(put, {.request_id = request_id});
    const kv::SlotCommands slot{restored.machine().applied().next(), {command}};
    return restored.machine().Apply({&slot, 1}).value()[0].error;
  };
  EXPECT_EQ(write("1/x"), kv::Error::kRequestIdTooOld);
  EXPECT_EQ(write(absl::StrCat(restored.View()->revision(), "/x")), kv::Error::kNone);
}

TEST_F(BackupTest, RoundTripsEmptyStore) {
  kv::Store store;
  const std::string file = CreateBackup(store);
  const auto backup_status = GetBackupStatus(OpenInMemory(file).value());
  ASSERT_TRUE(backup_status.ok()) << backup_status.status();
  EXPECT_EQ(backup_status->revision, 1);
  EXPECT_EQ(backup_status->key_count, 0);
  EXPECT_EQ(RestoredStore(file).View()->revision(), 2);
}

TEST_F(BackupTest, StatusReportsRevisionKeyCountAndSize) {
  kv::Store store;
  store.Put("a", "1");
  store.Put("b", "1");
  store.Delete("a");
  const std::string file = CreateBackup(store);
  const auto backup_status = GetBackupStatus(OpenInMemory(file).value());
  ASSERT_TRUE(backup_status.ok()) << backup_status.status();
  EXPECT_EQ(backup_status->revision, 4);
  EXPECT_EQ(backup_status->key_count, 1);
  EXPECT_EQ(backup_status->size_bytes, file.size());
  EXPECT_EQ(backup_status->version, "3.6.0");
}

// etcdutl --bump-revision starts from the revision of the last record. That record must therefore
// have the store's current revision.
TEST_F(BackupTest, LastRecordHasStoreRevision) {
  kv::Store store;
  store.Put("a", "1");
  store.Put("b", "1");
  store.Delete("b");
  const std::string file = CreateBackup(store);
  RevisionKey last_key;
  const auto status =
      OpenInMemory(file)->Walk(kKeyBucket, [&](absl::string_view key, absl::string_view) {
        EXPECT_TRUE(DecodeRevisionKey(key, &last_key));
        return absl::OkStatus();
      });
  EXPECT_TRUE(status.ok()) << status;
  EXPECT_EQ(last_key.revision, store.revision());
}

void MakeRootWithLease(kv::Store& root) {
  shardpb::Command command;
  command.mutable_change_map()->set_secret("shard secret");
  command.mutable_change_map()->mutable_map()->set_version(1);
  command.mutable_change_map()->mutable_map()->add_shards()->set_name(etcd::kRootShard);
  root.Apply(kv::ShardRequest{command.SerializeAsString()}, {.member = NodeId(1)});
  root.Apply(kv::LeaseGrantRequest{.id = 7, .ttl = 60});
}

TEST_F(BackupTest, OmitsKeysOfEndedGrantsOnlyWithLeaseFilter) {
  kv::Store root;
  MakeRootWithLease(root);
  root.Apply(kv::LeaseRevokeRequest{.id = 7});
  root.Apply(kv::LeaseGrantRequest{.id = 7, .ttl = 60});
  const auto is_omitted = [](const kv::ReadView* filter, kv::LeaseGrantId grant) {
    BackupBuilder builder(/*options=*/std::nullopt, filter);
    const kv::Version version{.position = {5, 0}, .lease = grant.lease, .grant_id = grant.grant_id};
    EXPECT_TRUE(builder.AddVersion("key", version).ok());
    return builder.keys_without_lease() == 1;
  };
  const auto view = root.machine().View();
  EXPECT_FALSE(is_omitted(view.get(), {}));
  EXPECT_FALSE(is_omitted(view.get(), {7, 2}));
  EXPECT_TRUE(is_omitted(view.get(), {7, 1}));
  EXPECT_TRUE(is_omitted(view.get(), {8, 1}));
  EXPECT_FALSE(is_omitted(view.get(), {8, 3}));  // The root has not issued this grant yet.
  EXPECT_FALSE(is_omitted(nullptr, {8, 1}));
}

TEST_F(BackupTest, RenumbersKeysOfShardsAndAddsPlaceholdersForEndedLeases) {
  kv::Store root;
  MakeRootWithLease(root);
  BackupBuilder builder(SortedRecords::Options{.dir = dir_.path(), .memory_bytes = 100});
  const auto add = [&](const char* key, uint32_t sub_revision, int64_t lease) {
    const kv::KeyValueView pair{
        .key = key, .create_revision = 5, .mod_revision = 5, .version = 1, .lease = lease};
    EXPECT_TRUE(builder.AddKey(pair, sub_revision).ok());
  };
  EXPECT_TRUE(builder.AddLease({.id = 7, .ttl = 30}).ok());
  EXPECT_TRUE(builder.AddLeasesAndAuth(*root.machine().View()).ok());
  add("a", 0, 8);
  add("b", 1, 7);
  add("c", 0, 8);

  const auto stream = builder.Finish(5, DamagedValues::kFail, [] { return false; }).value();
  std::string file;
  while (stream->bytes_left() > 0) file += stream->Next().value();
  EXPECT_EQ(file.find("shard secret"), std::string::npos);
  std::vector<int64_t> sub_revisions;
  const auto collect = [&](absl::string_view bytes, absl::string_view) {
    RevisionKey key;
    EXPECT_TRUE(DecodeRevisionKey(bytes, &key));
    sub_revisions.push_back(key.sub_revision);
    return absl::OkStatus();
  };
  EXPECT_TRUE(OpenInMemory(file)->Walk(kKeyBucket, collect).ok());
  EXPECT_THAT(sub_revisions, ::testing::ElementsAre(0, 1, 2));
  std::vector<kv::Lease> leases;
  const auto collect_lease = [&](const kv::Lease& lease) {
    leases.push_back(lease);
    return absl::OkStatus();
  };
  EXPECT_TRUE(WalkLeases(*OpenInMemory(file), collect_lease).ok());
  EXPECT_THAT(leases, ::testing::ElementsAre(kv::Lease{7, 60}, kv::Lease{8, kPlaceholderLeaseTtl}));
}

// Returns a backup that has no keys and was compacted at `revision`.
std::string BackupCompactedAt(kv::Revision revision) {
  std::string pages;
  BoltWriter writer(&pages);
  writer.BeginBucket(kKeyBucket);
  writer.BeginBucket(kMetaBucket);
  writer.Add(kFinishedCompactionKey, EncodeRevisionKey({revision}));
  writer.Finish();
  return BoltWriter::FileHeader(writer.page_count()) + pages;
}

// The compaction revision can exceed the revision of every record, because a compaction removes the
// newest records if they are tombstones.
TEST_F(BackupTest, AcceptsCompactionRevisionNewerThanAllRecords) {
  RestoredStore restored(BackupCompactedAt(7));
  ASSERT_TRUE(restored.status().ok()) << restored.status();
  EXPECT_EQ(restored.View()->revision(), 8);
}

TEST_F(BackupTest, RejectsCompactionRevisionOutOfRange) {
  for (const kv::Revision revision : {kv::Revision{-1}, std::numeric_limits<kv::Revision>::max()}) {
    EXPECT_THAT(RestoredStore(BackupCompactedAt(revision)).status().message(),
                HasSubstr("invalid compaction revision"));
  }
}

TEST_F(BackupTest, StopsWhenCanceled) {
  kv::Store store;
  store.Put("a", "1");
  const auto stream =
      BackupStream::Create(*store.machine().View(), {.dir = dir_.path()}, [] { return true; });
  EXPECT_EQ(stream.status().code(), absl::StatusCode::kCancelled);
}

TEST_F(BackupTest, VerifiesHashOnOpen) {
  kv::Store store;
  store.Put("a", "1");
  const std::string file = CreateBackup(store);
  Sha256 hash;
  hash.Add(file);
  const std::string file_with_hash = file + hash.Finish();
  const std::string path = dir_ / "backup";
  const auto open = [&](const std::string& bytes, HashCheck check) {
    testing::WriteFile(path, bytes);
    return OpenBackup(path, check, [](uint64_t) {}).status();
  };
  EXPECT_TRUE(open(file_with_hash, HashCheck::kRequired).ok());
  EXPECT_TRUE(open(file, HashCheck::kSkipped).ok());
  EXPECT_THAT(open(file, HashCheck::kRequired).message(), HasSubstr("--skip-hash-check"));
  EXPECT_THAT(open(file_with_hash + "\n", HashCheck::kRequired).message(), HasSubstr("trailer"));
  std::string corrupted = file_with_hash;
  corrupted[corrupted.size() - 1000] ^= 1;  // This byte is in the padding of a page.
  EXPECT_THAT(open(corrupted, HashCheck::kRequired).message(), HasSubstr("SHA-256"));
  EXPECT_THAT(
      open(file_with_hash.substr(0, file_with_hash.size() / 2), HashCheck::kRequired).message(),
      HasSubstr("truncated"));

  // An inspection may fail because of the damage, so a wrong hash takes precedence.
  const auto inspect = [&](const std::string& bytes) {
    testing::WriteFile(path, bytes);
    const auto fail = [](const BoltFile&) { return absl::AbortedError("inspected"); };
    return OpenBackup(path, HashCheck::kRequired, [](uint64_t) {}, fail).status();
  };
  EXPECT_EQ(inspect(file_with_hash), absl::AbortedError("inspected"));
  EXPECT_THAT(inspect(corrupted).message(), HasSubstr("SHA-256"));
}

}  // namespace
}  // namespace synod::etcd_snapshot
