// A model of a cluster and an in-memory object store for the tests of continuous backups.
#ifndef SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_FAKE_WORLD_H_
#define SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_FAKE_WORLD_H_

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "common/base/status_macros.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/tools/archive/agent/environment.h"

namespace synod::archive {

// Put(), Get() and Delete() may be called concurrently.
class FakeStore final : public ObjectStore {
 public:
  enum class Fault { kNone, kRejects, kLosesResponses };

  absl::Status Put(const std::string& name, absl::string_view contents) override {
    if (on_put) on_put(name, contents);
    absl::MutexLock lock(&mutex_);
    if (fault != Fault::kRejects) objects[name] = std::string(contents);
    return Result();
  }
  absl::StatusOr<std::string> Get(const std::string& name) override {
    absl::MutexLock lock(&mutex_);
    RETURN_IF_ERROR(Result());
    if (!objects.contains(name)) return absl::NotFoundError(name);
    if (unreadable.contains(name)) return absl::UnavailableError("cannot read " + name);
    return objects[name];
  }
  absl::Status List(const std::string& prefix, Visitor visit) override {
    for (const auto& [name, contents] : objects) {
      if (name.starts_with(prefix)) RETURN_IF_ERROR(visit({name, contents.size()}));
    }
    if (after_list) after_list();
    return Result();
  }
  absl::Status Delete(const std::string& name) override {
    absl::MutexLock lock(&mutex_);
    if (name.ends_with(undeletable_suffix)) return absl::DataLossError("cannot delete");
    objects.erase(name);
    return absl::OkStatus();
  }
  void Cancel() override {}

  std::vector<std::string> Names(const std::string& part) const {
    std::vector<std::string> names;
    for (const auto& [name, contents] : objects) {
      if (name.find(part) != std::string::npos) names.push_back(name);
    }
    return names;
  }

  std::map<std::string, std::string> objects;
  std::set<std::string> unreadable;
  Fault fault = Fault::kNone;
  std::string undeletable_suffix = "none";
  std::function<void(const std::string& name, absl::string_view& contents)> on_put;
  std::function<void()> after_list;

 private:
  absl::Status Result() const {
    return fault == Fault::kNone ? absl::OkStatus() : absl::UnavailableError("store is down");
  }

  absl::Mutex mutex_;
};

inline kv::KeyValueView ViewOfPair(const mvccpb::KeyValue& pair) {
  return {pair.key(),          pair.value(),   pair.create_revision(),
          pair.mod_revision(), pair.version(), pair.lease()};
}

// Returns tiny pages, so that revisions and the lease list span several of them. Not thread-safe.
class FakeCluster final : public Source {
 public:
  using Keys = std::map<std::string, mvccpb::KeyValue>;

  FakeCluster(const Clock* clock, std::string temp_dir)
      : clock_(*clock), temp_dir_(std::move(temp_dir)) {}

  kv::Revision revision() const { return std::ssize(history) - 1; }

  Keys KeysAt(kv::Revision target) const {
    Keys keys;
    for (kv::Revision i = 0; i <= target; ++i) {
      for (const mvccpb::KeyValue& change : history[i].changes) keys[change.key()] = change;
    }
    std::erase_if(keys, [](const auto& entry) { return entry.second.version() == 0; });
    return keys;
  }

  // Writes `keys` in one revision. An empty value deletes them.
  void Write(const std::vector<std::string>& keys, const std::string& value, int64_t lease = 0) {
    Keys current = KeysAt(revision());
    history.push_back({absl::ToUnixMillis(clock_.Wall()), {}});
    for (const std::string& key : keys) {
      mvccpb::KeyValue& pair = current[key];
      if (pair.version() == 0) pair.set_create_revision(revision());
      pair.set_version(pair.version() + 1);
      pair.set_value(value);
      pair.set_lease(lease);
      if (value.empty()) pair.Clear();
      pair.set_key(key);
      pair.set_mod_revision(revision());
      history.back().changes.push_back(pair);
    }
  }

  void Revoke(int64_t lease) {
    std::vector<std::string> attached;
    for (const auto& [key, pair] : KeysAt(revision())) {
      if (pair.lease() == lease) attached.push_back(key);
    }
    if (!attached.empty()) Write(attached, "");
    leases.erase(lease);
  }

  absl::StatusOr<store::v1::ChangesResponse> Changes(
      const store::v1::ChangesRequest& request) override {
    if (is_down) return absl::UnavailableError("cluster is down");
    kv::Revision cursor = request.has_from() ? request.from().revision() : revision();
    if (cursor < compact_revision || cursor > revision()) return absl::OutOfRangeError("compacted");
    store::v1::ChangesResponse page;
    size_t offset = request.from().continuation().size();
    while (cursor < revision() && page.changes_size() < kPageEntries) {
      const auto& [time_ms, changes] = history[cursor + 1];
      const mvccpb::KeyValue& change = *page.add_changes() = changes[offset++];
      page.add_earliest_times_ms(time_ms);
      if (leases.contains(change.lease())) *page.add_leases() = LeaseMessage(change.lease());
      if (offset < changes.size()) continue;
      offset = 0;
      store::v1::TimeMark& mark = *page.add_marks();
      mark.set_revision(++cursor);
      mark.set_time_ms(time_ms);
    }
    page.mutable_to()->set_revision(cursor);
    page.mutable_to()->set_continuation(std::string(offset, '.'));
    page.set_current_revision(revision());
    page.set_time_ms(absl::ToUnixMillis(clock_.Wall() + clock_offset));
    const store::v1::TimeMark& known = request.history_mark();
    page.set_was_rolled_back(known.revision() > revision() ||
                             history[known.revision()].time_ms != known.time_ms());
    page.mutable_history_mark()->set_revision(revision());
    page.mutable_history_mark()->set_time_ms(history.back().time_ms);
    page.set_cluster_uuid(uuid.ToString());
    page.set_auth_digest(auth.Encode());
    if (request.auth_digest() != page.auth_digest()) page.set_auth_store(auth.Encode());
    return page;
  }

  absl::StatusOr<store::v1::ListLeasesResponse> ListLeases(
      const store::v1::ListLeasesRequest& request) override {
    store::v1::ListLeasesResponse page;
    auto lease = leases.upper_bound(request.after_id());
    for (; lease != leases.end() && page.leases_size() < kPageEntries; ++lease, ++listed_leases)
      *page.add_leases() = LeaseMessage(lease->first);
    page.set_more(lease != leases.end());
    return page;
  }

  absl::Status RecordBackup(kv::Revision reported) override {
    reports.push_back(reported);
    return absl::OkStatus();
  }

  absl::StatusOr<std::string> Snapshot(ChunkSink sink) override {
    etcd_snapshot::BackupBuilder builder(etcd_snapshot::SortedRecords::Options{.dir = temp_dir_});
    for (const auto& [key, pair] : KeysAt(revision()))
      RETURN_IF_ERROR(builder.AddKey(ViewOfPair(pair)));
    for (const auto& [id, ttl] : leases)
      RETURN_IF_ERROR(builder.AddLease({static_cast<int64_t>(id), ttl}));
    RETURN_IF_ERROR(builder.AddAuth(auth));
    ASSIGN_OR_RETURN(
        const auto stream,
        builder.Finish(revision(), etcd_snapshot::DamagedValues::kFail, [] { return false; }));
    while (!is_down) {
      ASSIGN_OR_RETURN(std::string chunk, stream->Next());
      if (chunk.empty()) return uuid.ToString();
      if (on_chunk) on_chunk(chunk);
      RETURN_IF_ERROR(sink(stream->revision(), chunk));
    }
    return absl::UnavailableError("cluster is down");
  }
  void CancelSnapshots() override {}

  struct Transaction {
    int64_t time_ms = 0;
    std::vector<mvccpb::KeyValue> changes;
  };
  std::vector<Transaction> history = std::vector<Transaction>(2);  // Indexed by revision.
  kv::Revision compact_revision = 0;
  std::map<uint64_t, int64_t> leases;
  kv::AuthStore auth;
  ClusterUuid uuid{1, 1};
  absl::Duration clock_offset;
  bool is_down = false;
  std::function<void(std::string& chunk)> on_chunk;
  std::vector<kv::Revision> reports;
  int64_t listed_leases = 0;

 private:
  static constexpr int kPageEntries = 3;

  store::v1::Lease LeaseMessage(int64_t id) const {
    store::v1::Lease lease;
    lease.set_id(id);
    lease.set_ttl_seconds(leases.at(id));
    return lease;
  }

  const Clock& clock_;
  const std::string temp_dir_;
};

}  // namespace synod::archive

#endif  // SYNOD_TESTS_UNIT_TOOLS_ARCHIVE_FAKE_WORLD_H_
