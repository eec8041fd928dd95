// Runs the parts of the agent in virtual time, and compares exports with a model of the cluster.
#ifndef SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_CONTINUOUS_BACKUP_FIXTURE_H_
#define SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_CONTINUOUS_BACKUP_FIXTURE_H_

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/archive/agent/maintainer.h"
#include "services/tools/archive/agent/tailer.h"
#include "services/tools/archive/restore.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/tools/archive/fake_world.h"

namespace synod::archive {

inline std::string PairText(const kv::KeyValueView& pair) {
  return absl::StrCat(absl::CEscape(pair.key), " ", pair.value.substr(0, 20), " ",
                      pair.value.size(), " ", pair.create_revision, " ", pair.mod_revision, " ",
                      pair.version, " ", pair.lease, "\n");
}

class ContinuousBackupTest : public ::testing::Test {
 protected:
  struct Parts {
    explicit Parts(const AgentEnvironment* environment)
        : journal(environment), tailer(environment, &journal), maintainer(environment, &journal) {}
    Journal journal;
    Tailer tailer;
    Maintainer maintainer;
  };
  struct Restored {
    RestorePoint point;
    std::string keys = {};
    std::map<uint64_t, int64_t> leases = {};
    size_t roles = 0;
  };

  ContinuousBackupTest() { Restart(); }

  void Restart(size_t agent = 0) {
    agents_.resize(std::max(agents_.size(), agent + 1));
    agents_[agent] = std::make_unique<Parts>(&environment_);
  }

  // Lets the agents work once per second.
  void Run(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      clock_.Advance(absl::Seconds(1));
      for (const auto& agent : agents_) {
        while (agent->tailer.Poll().value_or(Tailer::State::kCaughtUp) == Tailer::State::kBehind)
          continue;
        while (agent->journal.Upload(/*flush=*/false).value_or(false)) continue;
        agent->maintainer.Step().IgnoreError();
        agent->maintainer.ReportProgress();
      }
    }
  }

  // Archives each revision in a segment of its own.
  void WriteRevisions(int count, size_t value_bytes = 1) {
    for (int i = 0; i < count; ++i) {
      cluster_.Write({absl::StrCat("key", i % 3)}, std::string(value_bytes, 'v'));
      Run(6);
    }
  }

  void AddRole() { cluster_.auth.Apply(kv::AddRole{absl::StrCat(cluster_.auth.roles().size())}); }

  Catalog List() { return Catalog::Load(store_, cluster_.uuid).value(); }
  Catalog Verify() {
    Catalog catalog = List();
    EXPECT_EQ(ArchiveReader(&store_, &catalog, {}).VerifyAll(), absl::OkStatus());
    return catalog;
  }

  std::string SegmentWith(kv::Revision revision) const {
    for (const std::string& name : store_.Names("/changes/")) {
      if (Object::Parse(name)->to_revision == revision) return name;
    }
    return "none";
  }

  absl::StatusOr<Restored> Restore(RestoreOptions options = {}) {
    options.temp_dir = directory_.path();
    ASSIGN_OR_RETURN(const ExportedSnapshot snapshot, Export(store_, options));
    std::string bytes;
    for (std::string chunk; !(chunk = snapshot.stream->Next().value()).empty();) bytes += chunk;
    const auto read = [&](uint64_t offset, size_t size) {
      return bytes.substr(std::min<size_t>(offset, bytes.size()), size);
    };
    ASSIGN_OR_RETURN(const auto file, etcd_snapshot::BoltFile::Open(read, bytes.size()));
    Restored restored = {snapshot.point};
    ASSIGN_OR_RETURN(
        const kv::Revision revision,
        ReadSnapshotKeys(file, 0, options.temp_dir, {}, [&](const kv::KeyValueView& pair) {
          restored.keys += PairText(pair);
          return absl::OkStatus();
        }));
    EXPECT_EQ(revision, snapshot.point.revision);
    RETURN_IF_ERROR(etcd_snapshot::WalkLeases(file, [&](const kv::Lease& lease) {
      restored.leases[lease.id] = lease.ttl;
      return absl::OkStatus();
    }));
    restored.roles = etcd_snapshot::ReadAuthStore(file).value().roles().size();
    return restored;
  }
  std::string RestoreError(const RestoreOptions& options = {}) {
    return Restore(options).status().ToString();
  }

  std::string ModelKeys(kv::Revision revision, const std::string& prefix = "") const {
    std::string text;
    for (const auto& [key, pair] : cluster_.KeysAt(revision)) {
      if (key.starts_with(prefix)) text += PairText(ViewOfPair(pair));
    }
    return text;
  }

  void ExpectRevision(kv::Revision revision) {
    const auto restored = Restore({.revision = revision});
    ASSERT_EQ(restored.status(), absl::OkStatus());
    EXPECT_EQ(restored->keys, ModelKeys(revision)) << "revision " << revision;
  }

  void ExpectCurrentState(const RestoreOptions& options = {}) {
    const auto restored = Restore(options);
    ASSERT_EQ(restored.status(), absl::OkStatus());
    EXPECT_EQ(restored->point.revision, cluster_.revision());
    EXPECT_EQ(restored->keys, ModelKeys(cluster_.revision()));
    EXPECT_EQ(restored->leases, cluster_.leases);
    EXPECT_EQ(restored->roles, cluster_.auth.roles().size());
  }

  const testing::TempDir directory_;
  testing::ManualClock clock_;
  std::string log_;
  Logger logger_{{}, &clock_, [this](absl::string_view line) { absl::StrAppend(&log_, line); }};
  FakeCluster cluster_{&clock_, directory_.path()};
  FakeStore store_;
  AgentEnvironment environment_ = {
      {.object_bytes = 10'000}, cluster_, store_, clock_, logger_, [next = 0]() mutable {
        return ++next;
      }};
  AgentOptions& options_ = environment_.options;
  std::vector<std::unique_ptr<Parts>> agents_;
};

}  // namespace synod::archive

#endif  // SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_CONTINUOUS_BACKUP_FIXTURE_H_
