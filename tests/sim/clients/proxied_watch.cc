#include "tests/sim/clients/proxied_watch.h"

#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/watch.pb.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr int64_t kWholeStreamWatchId = -1;

std::string ToFrame(const google::protobuf::MessageLite& message) {
  const std::string bytes = message.SerializeAsString();
  std::string frame;
  AddGrpcPrefix(bytes.size(), frame);
  return frame + bytes;
}

// Calls `handle` for each message that `bytes` completes.
void SplitMessages(balancer::MessageSplitter& splitter, absl::string_view bytes,
                   absl::FunctionRef<void(absl::string_view)> handle) {
  std::string unused_output;
  splitter.Add(
      bytes,
      [handle](absl::string_view message, bool) {
        handle(message);
        return balancer::MessageAction::kDrop;
      },
      unused_output);
}

}  // namespace

// The node's end of one stream. Mirrors the production code in services/api/watch.
class ProxiedWatch::NodeStream final : public watch::Stream {
 public:
  NodeStream(World& world, Node& node, const HeaderList& headers)
      : world_(world), node_(node), boot_id_(node.boot_id()) {
    const std::pair<absl::string_view, absl::string_view> resume =
        absl::StrSplit(headers.Get(etcd::kResumeWatchKey), '/');
    int64_t next_id = 0;
    const bool is_valid = absl::SimpleAtoi(resume.first, &watchers_to_restore_) &&
                          absl::SimpleAtoi(resume.second, &next_id);
    SYNOD_CHECK(is_valid);
    set_next_watcher_id(next_id);
  }

  // Must be called when the node has reached the stream's minimum revision or has failed to.
  void OnAdmission(bool is_admitted) {
    state_ = is_admitted ? State::kOpen : State::kRejected;
    OnRequestBytes("");
  }

  void OnRequestBytes(const std::string& bytes) {
    unread_requests_ += bytes;
    if (state_ != State::kOpen || is_broken()) return;
    SplitMessages(requests_, std::exchange(unread_requests_, {}),
                  [this](absl::string_view message) { OnRequest(message); });
  }

  // These two methods require !is_broken().
  void RequestCheckpoint() { node_.RequestWatchCheckpoint(this); }
  void ToggleWritable() {
    is_writable_ = !is_writable_;
    if (is_writable_) node_.ResumeWatch(this);
  }

  void Close() {
    if (node_.boot_id() == boot_id_) node_.Unwatch(this);
  }
  bool is_broken() const {
    return state_ == State::kRejected || node_.boot_id() != boot_id_ || !node_.HasJoined();
  }

  std::string responses_in_transit;

 private:
  enum class State { kAwaitingAdmission, kOpen, kRejected };

  void OnRequest(absl::string_view message) {
    etcdserverpb::WatchRequest request;
    const bool is_valid = request.ParseFromString(std::string(message));
    SYNOD_CHECK(is_valid);
    const bool is_resumed = watchers_to_restore_ > 0;
    if (is_resumed) {
      --watchers_to_restore_;
      world_.coverage.Hit(CoveragePoint::kWatcherRestored);
    }
    if (request.has_progress_request()) return node_.RequestWatchProgress(this);
    const etcdserverpb::WatchCreateRequest& create = request.create_request();
    const Node::CreatedWatcher created =
        node_.Watch(this, {.id = create.watch_id(),
                           .key = create.key(),
                           .range_end = create.range_end(),
                           .start_revision = create.start_revision(),
                           .fragment = create.fragment(),
                           .is_resumed = is_resumed});
    etcdserverpb::WatchResponse response;
    response.set_created(true);
    Send(created.id, created.current_revision, std::move(response));
  }

  void Send(int64_t watch_id, kv::Revision revision, etcdserverpb::WatchResponse response) {
    response.mutable_header()->set_revision(revision);
    response.set_watch_id(watch_id);
    responses_in_transit += ToFrame(response);
  }

  // The value of an event is the text of its change. If fragments are allowed, each holds one
  // event.
  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (!is_writable_) return false;
    etcdserverpb::WatchResponse response;
    for (size_t i = 0; i < events.size(); ++i) {
      mvccpb::KeyValue& change = *response.add_events()->mutable_kv();
      change.set_mod_revision(events[i]->revision);
      change.set_value(std::string(watcher.BytesOf(*events[i])));
      const bool has_more = i + 1 < events.size();
      if (has_more && !watcher.request.fragment) continue;
      response.set_fragment(has_more);
      Send(watcher.request.id, events[i]->revision, std::exchange(response, {}));
    }
    return true;
  }
  void OnProgress(const watch::Watcher* watcher, kv::Revision revision) override {
    Send(watcher == nullptr ? kWholeStreamWatchId : watcher->request.id, revision, {});
  }
  void OnCheckpoint(kv::Revision revision) override {
    etcdserverpb::WatchResponse response;
    response.set_fragment(true);
    Send(kWholeStreamWatchId, revision, std::move(response));
  }
  void OnCompacted(const watch::Watcher& watcher, kv::Revision compact_revision) override {
    etcdserverpb::WatchResponse response;
    response.set_canceled(true);
    response.set_compact_revision(compact_revision);
    Send(watcher.request.id, /*revision=*/0, std::move(response));
  }
  // The hub also calls this method for a revision with a lost value.
  bool DeliverLargeRevision(const watch::Watcher&, kv::Revision) override {
    if (!node_.has_damage()) world_.verdict.Fail("W7: a small event was reported as too large");
    state_ = State::kRejected;
    return false;
  }

  World& world_;
  Node& node_;
  const uint64_t boot_id_;
  State state_ = State::kAwaitingAdmission;
  bool is_writable_ = true;
  uint32_t watchers_to_restore_ = 0;
  std::string unread_requests_;
  balancer::MessageSplitter requests_;
};

ProxiedWatch::ProxiedWatch(World& world, const std::vector<std::unique_ptr<Node>>& nodes,
                           Owner& owner, Random random)
    : world_(world), nodes_(nodes), owner_(owner), random_(random) {
  CreateWatcher();
}

void ProxiedWatch::Step() {
  if (node_stream_ != nullptr) ForwardResponses();
  if (node_stream_ == nullptr || node_stream_->is_broken() || random_.Chance(0.05)) {
    MoveToRandomNode();
  } else if (random_.Chance(0.2)) {
    node_stream_->ToggleWritable();
  } else if (random_.Chance(0.2)) {
    RequestProgress();
  } else if (random_.Chance(0.2)) {
    node_stream_->RequestCheckpoint();
  }
}

void ProxiedWatch::MoveToRandomNode() {
  if (node_stream_ != nullptr) std::exchange(node_stream_, nullptr)->Close();
  if (!resumable_stream_.can_resume())
    return world_.verdict.Fail("W7: a balancer cannot resume a well-formed watch stream");
  Node& node = *nodes_[random_.Below(nodes_.size())];
  if (!node.HasJoined() || node.paused()) return;
  HeaderList headers;
  const std::string requests = resumable_stream_.Restart(headers);
  node_stream_ = std::make_shared<NodeStream>(world_, node, headers);
  node_stream_->OnRequestBytes(requests);
  kv::Revision min_revision = 0;
  if (!absl::SimpleAtoi(headers.Get(etcd::kMinRevisionKey), &min_revision)) min_revision = 0;
  node.AwaitRevision(min_revision,
                     [weak_stream = std::weak_ptr<NodeStream>(node_stream_)](bool has_caught_up) {
                       if (const auto stream = weak_stream.lock())
                         stream->OnAdmission(has_caught_up);
                     });
}

void ProxiedWatch::ForwardResponses() {
  std::string& in_transit = node_stream_->responses_in_transit;
  const size_t size =
      random_.Chance(0.5) ? in_transit.size() : random_.Between(0, in_transit.size());
  std::string to_client;
  const absl::Status status =
      resumable_stream_.OnResponseBytes(absl::string_view(in_transit).substr(0, size), to_client);
  in_transit.erase(0, size);
  if (!status.ok()) world_.verdict.Fail(Concat("W7: a watch stream ended: ", status.ToString()));
  SplitMessages(responses_, to_client, [this](absl::string_view message) { OnResponse(message); });
}

// If no node is connected, the next call to ResumableStream::Restart() repeats the request.
void ProxiedWatch::ForwardRequest(const std::string& frame) {
  std::string to_node;
  resumable_stream_.OnRequestBytes(frame, to_node);
  if (node_stream_ != nullptr) node_stream_->OnRequestBytes(to_node);
}

void ProxiedWatch::CreateWatcher() {
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
  create.set_key(std::string(1, '\0'));
  create.set_range_end(std::string(1, '\0'));
  create.set_start_revision(owner_.next_revision());
  create.set_fragment(random_.Chance(0.5));
  is_creating_ = true;
  ForwardRequest(ToFrame(request));
}

void ProxiedWatch::RequestProgress() {
  etcdserverpb::WatchRequest request;
  request.mutable_progress_request();
  ForwardRequest(ToFrame(request));
}

void ProxiedWatch::OnResponse(absl::string_view message) {
  etcdserverpb::WatchResponse response;
  if (!response.ParseFromString(std::string(message)))
    return world_.verdict.Fail("W7: a watcher received a malformed response");
  if (response.watch_id() == kWholeStreamWatchId) {
    if (response.fragment()) return world_.verdict.Fail("W7: a watcher received a checkpoint");
    return owner_.OnProgress(response.header().revision());
  }
  const bool is_expected = is_creating_ ? response.created() && response.watch_id() > watch_id_
                                        : !response.created() && response.watch_id() == watch_id_;
  if (!is_expected) {
    return world_.verdict.Fail(
        Concat("W7: a client received an unexpected response for watcher ", response.watch_id()));
  }
  if (response.created()) {
    is_creating_ = false;
    watch_id_ = response.watch_id();
    return owner_.OnCreated(response.header().revision());
  }
  if (response.canceled()) {
    owner_.OnCompacted(response.compact_revision());
    return CreateWatcher();
  }
  for (const mvccpb::Event& event : response.events()) {
    fragments_[event.kv().mod_revision()].push_back(event.kv().value());
  }
  if (response.fragment()) return;
  for (auto& [revision, changes] : fragments_) owner_.OnEvents(revision, std::move(changes));
  fragments_.clear();
}

}  // namespace synod::sim
