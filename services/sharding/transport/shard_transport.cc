#include "services/sharding/transport/shard_transport.h"

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/grpc/message_reader.h"

namespace synod::sharding {
namespace {

constexpr size_t kMaxControlRequestBytes = 64 << 10;
constexpr char kTransportStopped[] = "this member is stopping";

}  // namespace

ShardTransport::Lane ShardTransport::LaneOf(const shardpb::Request& request, size_t bytes) {
  if (request.has_scan() || cluster::IsStoreRead(request)) return Lane::kReads;
  const bool is_page = request.has_export_page() || request.has_import_page();
  return is_page || bytes > kMaxControlRequestBytes ? Lane::kMove : Lane::kControl;
}

void ShardTransport::Call(const cluster::ShardTarget& target, const shardpb::Request& request,
                          MonotonicTime deadline, cluster::ShardCallback<shardpb::Response> done) {
  std::string frame = GrpcFrame(request);
  const Lane lane = LaneOf(request, frame.size());
  auto count_and_finish = [this, kind = request.kind_case(), sent_bytes = frame.size(),
                           done = std::move(done)](absl::StatusOr<shardpb::Response> response) {
    const size_t received_bytes = response.ok() ? kGrpcPrefixBytes + response->ByteSizeLong() : 0;
    {
      absl::MutexLock lock(&mutex_);
      ++totals_.calls[{kind, response.status().code()}];
      totals_.sent_bytes += sent_bytes;
      totals_.received_bytes += received_bytes;
    }
    done(std::move(response));
  };
  ShardLink::Request call{target, std::move(frame), deadline, std::move(count_and_finish)};

  absl::ReleasableMutexLock lock(&mutex_);
  if (is_stopped_) {
    lock.Release();
    return call.done(absl::UnavailableError(kTransportStopped));
  }
  if (!loop_) {
    loop_.emplace(clock_);
    loop_->Post([this] { CloseIdleLinks(); });
    thread_ = std::thread([this] { loop_->Run(); });
  }
  loop_->Post([this, lane, call = std::move(call)]() mutable {
    const absl::StatusOr<ShardLink*> link = FindOrAddLink(call.target.url, lane);
    if (link.ok()) return (*link)->Start(std::move(call));
    // The member may have another URL that works.
    call.done(absl::UnavailableError(absl::StrCat(call.target.url, ": ", link.status().message())));
  });
}

void ShardTransport::Stop() {
  std::thread thread;
  {
    absl::MutexLock lock(&mutex_);
    is_stopped_ = true;
    thread = std::move(thread_);
  }
  if (!thread.joinable()) return;
  loop_->Post([this] {
    for (auto& [key, link] : std::exchange(links_, {}))
      CloseLink(std::move(link), kTransportStopped);
    loop_->Stop();
  });
  thread.join();
}

ShardTransport::Totals ShardTransport::totals() const {
  absl::MutexLock lock(&mutex_);
  return totals_;
}

absl::StatusOr<ShardLink*> ShardTransport::FindOrAddLink(const std::string& url_text, Lane lane) {
  if (const auto entry = links_.find({url_text, lane}); entry != links_.end())
    return entry->second.get();
  ASSIGN_OR_RETURN(const Url url, ParseUrl(url_text));
  const bool uses_tls = url.scheme == "https";
  if (!uses_tls && options_.requires_tls) {
    return absl::FailedPreconditionError(
        "shards must use https, because this member's --advertise-client-urls do");
  }
  if (uses_tls && tls_ == nullptr) {
    ASSIGN_OR_RETURN(tls_, options_.load_tls());
  }
  std::unique_ptr<ShardLink>& link = links_[{url_text, lane}];
  link = std::make_unique<ShardLink>(&*loop_, url, uses_tls ? tls_.get() : nullptr);
  return link.get();
}

void ShardTransport::CloseIdleLinks() {
  for (auto& [key, link] : links_) {
    if (link->IsIdleSince(loop_->now() - options_.idle_timeout))
      CloseLink(std::move(link), "the connection is idle");
  }
  std::erase_if(links_, [](const auto& entry) { return entry.second == nullptr; });
  loop_->AddTimer(options_.idle_timeout / 2, [this] { CloseIdleLinks(); });
}

void ShardTransport::CloseLink(std::unique_ptr<ShardLink> link, absl::string_view reason) {
  link->Close(reason);
  loop_->DeleteLater(std::move(link));
}

}  // namespace synod::sharding
