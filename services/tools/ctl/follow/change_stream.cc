#include "services/tools/ctl/follow/change_stream.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/thread/thread.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/client/watch_reader.h"
#include "services/tools/ctl/follow/followed_etcd.h"

namespace synod::ctl {
namespace {

// Beyond this amount, the changes wait in etcd's history.
constexpr size_t kMaxQueuedChangeBytes = 16 << 20;

// etcd reads either amount in a few tenths of a second.
constexpr int64_t kMaxLagRevisions = 20'000;
constexpr size_t kMaxLagBytes = 256 << 20;
constexpr int64_t kEtcdRevisionsPerResponse = 1000;

}  // namespace

absl::Status CheckLag(int64_t revisions, size_t bytes_per_revision) {
  const auto limit =
      std::min(kMaxLagRevisions,
               static_cast<int64_t>(kMaxLagBytes / std::max<size_t>(bytes_per_revision, 1)));
  if (revisions <= limit) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "the standby is ", revisions, " revisions behind etcd, and catching up on more than ", limit,
      " would stall etcd's writes; import a new snapshot with 'synodctl migrate --standby', and "
      "follow at once"));
}

ChangeStream::ChangeStream(const Session* session, uint64_t cluster_id, int64_t revision)
    : session_(*session),
      cluster_id_(cluster_id),
      revision_(revision),
      thread_(StartThread("etcd-watch", [this] { Run(); })) {}

ChangeStream::~ChangeStream() {
  {
    const absl::MutexLock lock(&mutex_);
    is_stopping_ = true;
    if (context_ != nullptr) context_->TryCancel();
    changed_.SignalAll();
  }
  thread_.join();
}

absl::StatusOr<std::deque<mvccpb::KeyValue>> ChangeStream::Take(absl::Duration timeout) {
  const absl::MutexLock lock(&mutex_);
  changed_.Await(&mutex_, timeout, [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return !changes_.empty() || !error_.ok();
  });
  if (changes_.empty() && !error_.ok()) return error_;
  bytes_ = 0;
  changed_.SignalAll();
  return std::exchange(changes_, {});
}

// The owner's other calls report an outage, and renew the token.
void ChangeStream::Run() {
  const auto await_stop = [this](absl::Duration delay) {
    const absl::MutexLock lock(&mutex_);
    return changed_.Await(&mutex_, delay,
                          [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return is_stopping_; });
  };
  RetryingClient client(session_, {.await_stop = await_stop});
  const absl::Status status = client.Run([this](const auto& channel) { return Watch(channel); });

  const absl::MutexLock lock(&mutex_);
  error_ = status;
  changed_.SignalAll();
}

// The watch does not ask for fragments, which etcd builds in quadratic time. Every response
// therefore consists of whole revisions.
absl::Status ChangeStream::Watch(const std::shared_ptr<grpc::Channel>& channel) {
  grpc::ClientContext context;
  {
    const absl::MutexLock lock(&mutex_);
    if (is_stopping_) return absl::CancelledError();
    context_ = &context;
  }

  etcdserverpb::WatchCreateRequest watch;
  watch.set_key(std::string(1, '\0'));
  watch.set_range_end(std::string(1, '\0'));
  watch.set_start_revision(revision_ + 1);
  absl::Status status;
  const absl::Status end = ReadWatch(session_, channel, context, watch, [&](auto& response) {
    status = Receive(response);
    return status.ok();
  });

  const absl::MutexLock lock(&mutex_);
  context_ = nullptr;
  return status.ok() ? end : status;
}

absl::Status ChangeStream::Receive(etcdserverpb::WatchResponse& response) {
  if (response.header().cluster_id() != cluster_id_)
    return absl::FailedPreconditionError("the endpoints in --follow belong to different clusters");
  if (response.compact_revision() != 0) return CompactedPastError(revision_);
  if (response.canceled()) return absl::UnavailableError(response.cancel_reason());

  // The header has etcd's current revision. Only a full response is a sample of the backlog.
  const int64_t last_revision = response.events().empty()
                                    ? revision_.load()
                                    : response.events().rbegin()->kv().mod_revision();
  const bool is_full = last_revision - revision_ >= kEtcdRevisionsPerResponse;
  RETURN_IF_ERROR(CheckLag(response.header().revision() - last_revision,
                           is_full ? response.ByteSizeLong() / kEtcdRevisionsPerResponse : 0));

  const absl::MutexLock lock(&mutex_);
  changed_.Await(&mutex_, absl::InfiniteDuration(), [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return bytes_ < kMaxQueuedChangeBytes || is_stopping_;
  });
  if (is_stopping_) return absl::CancelledError();
  for (mvccpb::Event& event : *response.mutable_events()) {
    revision_ = event.kv().mod_revision();
    bytes_ += sizeof(mvccpb::KeyValue) + event.kv().ByteSizeLong();
    changes_.push_back(std::move(*event.mutable_kv()));
  }
  changed_.SignalAll();
  return absl::OkStatus();
}

}  // namespace synod::ctl
