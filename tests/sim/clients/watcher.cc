#include "tests/sim/clients/watcher.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/value_compression.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/world/format.h"
#include "tests/support/model/reference_model.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kMeanActionInterval = absl::Milliseconds(100);

// Returns the changes made at the model's latest revision, formatted as text and sorted. They are
// the events that rule W7 (see watcher.h) expects a watcher to receive.
std::vector<std::string> LatestChanges(const kv::ReferenceModel& model) {
  std::vector<std::string> texts;
  for (const kv::Change& change : model.ChangesAt(model.revision())) {
    texts.push_back(change.deleted ? FormatDelete(change.kv.key) : FormatPut(change.kv));
  }
  std::sort(texts.begin(), texts.end());
  return texts;
}

}  // namespace

class Watcher::Connection final : public watch::Stream {
 public:
  explicit Connection(Watcher& owner) : owner_(owner) {}

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (!is_writable) {
      owner_.world_.coverage.Hit(CoveragePoint::kWatcherBlocked);
      return false;
    }
    std::map<kv::Revision, std::vector<std::string>> changes;
    for (const watch::Event* event : events) {
      changes[event->revision].emplace_back(watcher.BytesOf(*event));
    }
    for (auto& [revision, texts] : changes) owner_.OnEvents(revision, std::move(texts));
    return true;
  }
  void OnProgress(const watch::Watcher*, kv::Revision revision) override {
    owner_.OnProgress(revision);
  }
  void OnCompacted(const watch::Watcher&, kv::Revision compact_revision) override {
    has_ended = true;
    owner_.OnCompacted(compact_revision);
  }
  // The hub also calls this method for a revision with a lost value.
  bool DeliverLargeRevision(const watch::Watcher&, kv::Revision) override {
    if (!owner_.nodes_[owner_.node_index_]->has_damage())
      owner_.world_.verdict.Fail("W7: a small event was reported as too large");
    owner_.world_.coverage.Hit(CoveragePoint::kWatchFoundDamage);
    has_ended = true;
    return false;
  }

  bool is_writable = true;
  bool has_ended = false;

 private:
  Watcher& owner_;
};

Watcher::Watcher(World& world, const std::vector<std::unique_ptr<Node>>& nodes, Random random)
    : world_(world), nodes_(nodes), random_(random) {}

Watcher::~Watcher() = default;

void Watcher::UseResumableStream() {
  ProxiedWatch::Owner& owner = *this;
  proxied_watch_ = std::make_unique<ProxiedWatch>(world_, nodes_, owner, random_.Fork());
}

void Watcher::Start() {
  world_.loop.After(DrawDuration(random_, kMeanActionInterval), [this] { Step(); });
}

void Watcher::Step() {
  if (proxied_watch_ != nullptr) {
    proxied_watch_->Step();
    return Start();
  }
  const bool is_disconnected = connection_ == nullptr || connection_->has_ended ||
                               nodes_[node_index_]->boot_id() != node_boot_id_ ||
                               !nodes_[node_index_]->HasJoined();
  if (is_disconnected || random_.Chance(0.05)) {
    Disconnect();
    Connect();
  } else if (random_.Chance(0.2)) {
    connection_->is_writable = !connection_->is_writable;
    if (connection_->is_writable) nodes_[node_index_]->ResumeWatch(connection_.get());
  } else if (random_.Chance(0.2)) {
    nodes_[node_index_]->RequestWatchProgress(connection_.get());
  }
  Start();
}

void Watcher::Connect() {
  node_index_ = random_.Below(nodes_.size());
  Node& node = *nodes_[node_index_];
  if (!node.HasJoined() || node.paused()) return;
  node_boot_id_ = node.boot_id();
  connection_ = std::make_unique<Connection>(*this);
  if (next_revision_ != 0) world_.coverage.Hit(CoveragePoint::kWatcherResumed);
  const watch::WatchRequest request{.key = std::string(1, '\0'),
                                    .range_end = std::string(1, '\0'),
                                    .start_revision = next_revision_};
  OnCreated(node.Watch(connection_.get(), request).current_revision);
}

void Watcher::Disconnect() {
  if (connection_ == nullptr) return;
  if (nodes_[node_index_]->boot_id() == node_boot_id_)
    nodes_[node_index_]->Unwatch(connection_.get());
  connection_.reset();
}

void Watcher::OnCreated(kv::Revision current_revision) {
  if (next_revision_ == 0) first_revision_ = next_revision_ = current_revision + 1;
}

void Watcher::OnEvents(kv::Revision revision, std::vector<std::string> changes) {
  if (revision < next_revision_) {
    world_.verdict.Fail(Concat("W7: a watcher received revision ", revision,
                               " after receiving all revisions below ", next_revision_));
  }
  std::sort(changes.begin(), changes.end());
  received_changes_[revision] = std::move(changes);
  next_revision_ = revision + 1;
}

void Watcher::OnProgress(kv::Revision revision) {
  if (revision + 1 < next_revision_)
    world_.verdict.Fail("W7: a watcher received a progress notification for an old revision");
  next_revision_ = revision + 1;
}

void Watcher::OnCompacted(kv::Revision compact_revision) {
  world_.coverage.Hit(CoveragePoint::kWatcherCompacted);
  compacted_ranges_[next_revision_] = compact_revision;
  next_revision_ = std::max(next_revision_, compact_revision);
}

std::string Watcher::Check(const std::vector<paxos::Value>& chosen_log,
                           const kv::DedupLimits& dedup_limits) const {
  kv::ReferenceModel model(dedup_limits);
  const auto was_compacted = [this](kv::Revision revision) {
    const auto next_range = compacted_ranges_.upper_bound(revision);
    return next_range != compacted_ranges_.begin() && revision < std::prev(next_range)->second;
  };
  for (const paxos::Value& value : chosen_log) {
    if (value.kind() == paxos::Value::Kind::kConfiguration) continue;
    model.BeginLogSlot();
    for (const paxos::CommandView& command : value.Commands()) {
      const kv::Revision previous_revision = model.revision();
      if (auto decoded = kv::DecodeCommand(command.payload); decoded.ok()) {
        kv::DecompressValues(decoded->request);
        model.Apply(decoded->request, decoded->header);
      }
      const kv::Revision current_revision = model.revision();
      if (current_revision == previous_revision || current_revision < first_revision_ ||
          current_revision >= next_revision_ || first_revision_ == 0 ||
          was_compacted(current_revision))
        continue;
      const std::vector<std::string> expected = LatestChanges(model);
      const auto received = received_changes_.find(current_revision);
      if (received == received_changes_.end() && expected.empty()) {
        world_.coverage.Hit(CoveragePoint::kWatcherSkippedEmptyRevision);
        continue;
      }
      if (received == received_changes_.end())
        return Concat("W7: a watcher never received revision ", current_revision);
      if (received->second != expected) {
        return Concat("W7: a watcher received revision ", current_revision, ": ",
                      absl::StrJoin(received->second, ", "), " instead of ",
                      absl::StrJoin(expected, ", "));
      }
    }
  }
  return "";
}

}  // namespace synod::sim
