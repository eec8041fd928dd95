#include "services/tools/bench/watchers.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "common/thread/thread.h"
#include "etcd/watch.pb.h"

namespace synod::bench {

class Watchers::Stream final : public DedicatedCall {
 public:
  Stream(Watchers* owner, const Endpoint& endpoint, TlsContext* tls)
      : DedicatedCall(&owner->loop_, endpoint, tls), owner_(*owner), received_(owner->written_) {
    reader_.TrustSender();
  }

  const RevisionTable& received() const { return received_; }
  bool expects_events() const {
    return !has_ended_ && received_.latest() < owner_.written_.latest();
  }

 private:
  void OnConnected() override {
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(received_.dataset().key_prefix);
    create.set_range_end(create.key());
    ++create.mutable_range_end()->back();
    create.set_start_revision(received_.latest() + 1);
    create.set_prev_kv(true);
    StartStream(RequestHeaders(connection()->endpoint(), "/etcdserverpb.Watch/Watch",
                               absl::InfiniteDuration()),
                GrpcFrame(request));
  }

  void OnResponseData(absl::string_view bytes) override {
    if (has_ended_) return;
    const absl::Status status =
        reader_.Read(bytes, [this](absl::string_view message) { OnMessage(message); });
    if (!status.ok()) End(status.message());
  }

  void OnMessage(absl::string_view message) {
    if (!response_.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      return End("malformed response");
    }
    if (response_.canceled()) {
      return End(response_.compact_revision() != 0 ? "compacted" : response_.cancel_reason());
    }
    for (const mvccpb::Event& event : response_.events()) {
      owner_.last_activity_time_ = owner_.loop_.now();
      ++owner_.result_.events;
      const absl::Status status = received_.RecordEvent(event);
      if (!status.ok()) ++owner_.result_.failures[std::string(status.message())];
    }
  }

  void OnDone(size_t, const std::string& error) override { End(error); }

  void End(absl::string_view reason) {
    if (std::exchange(has_ended_, true)) return;
    ++owner_.result_.failures[absl::StrCat("watch ended: ", reason)];
  }

  Watchers& owner_;
  RevisionTable received_;
  GrpcMessageReader reader_{std::numeric_limits<int>::max()};
  etcdserverpb::WatchResponse response_;
  bool has_ended_ = false;
};

Watchers::Watchers(const std::vector<Endpoint>& endpoints, TlsContext* tls,
                   const RevisionTable* written)
    : written_(*written) {
  for (const Endpoint& endpoint : endpoints) {
    streams_.push_back(std::make_unique<Stream>(this, endpoint, tls));
    streams_.back()->connection()->Connect();
  }
  thread_ = StartThread("watchers", [this] { loop_.Run(); });
}

Watchers::~Watchers() {
  loop_.Stop();
  if (thread_.joinable()) thread_.join();
}

Watchers::Result Watchers::Finish(absl::Duration timeout) {
  loop_.Post([this, timeout] {
    last_activity_time_ = loop_.now();
    StopWhenCaughtUp(timeout);
  });
  thread_.join();
  // If the last event of a key is missing, no later event reveals the gap.
  for (const auto& stream : streams_) {
    const uint64_t count = stream->received().CountKeysBehind(written_);
    if (count > 0) result_.failures["last watch event of a key is missing"] += count;
  }
  return result_;
}

void Watchers::StopWhenCaughtUp(absl::Duration timeout) {
  if (std::ranges::none_of(streams_, &Stream::expects_events) ||
      loop_.now() - last_activity_time_ > timeout) {
    return loop_.Stop();
  }
  loop_.AddTimer(absl::Milliseconds(1), [this, timeout] { StopWhenCaughtUp(timeout); });
}

}  // namespace synod::bench
