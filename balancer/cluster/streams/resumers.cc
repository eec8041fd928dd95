#include "balancer/cluster/streams/resumers.h"

#include <cstdint>
#include <deque>

#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/election.pb.h"

namespace synod::balancer {
namespace {

// Relies on nodes responding to renewals in order.
class KeepAliveResumer final : public Resumer {
 public:
  void OnRequest(absl::string_view message) override {
    pending_requests_.emplace_back(message);
    state_bytes_ += kBytesPerRequest + message.size();
  }

  MessageAction OnResponse(absl::string_view, bool) override {
    if (!pending_requests_.empty()) {
      state_bytes_ -= kBytesPerRequest + pending_requests_.front().size();
      pending_requests_.pop_front();
    }
    return MessageAction::kForward;
  }

  std::string Restart(HeaderList&) override {
    std::string frames;
    for (const std::string& message : pending_requests_) frames += FrameMessage(message);
    return frames;
  }

  size_t state_bytes() const override { return state_bytes_; }

 private:
  // Approximate memory use of a recorded request, in addition to its encoding.
  static constexpr size_t kBytesPerRequest = 96;

  void Clear() override {
    pending_requests_.clear();
    state_bytes_ = 0;
  }

  std::deque<std::string> pending_requests_;
  size_t state_bytes_ = 0;
};

// A node always starts an Observe stream by sending the leader's value. After a restart, that
// response is dropped if the client already has it.
class ObserveResumer final : public Resumer {
 public:
  void OnRequest(absl::string_view message) override { request_frames_ += FrameMessage(message); }

  MessageAction OnResponse(absl::string_view message, bool is_complete) override {
    v3electionpb::LeaderResponse response;
    if (!is_complete ||
        !response.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      StopTracking();
      return MessageAction::kForward;
    }
    const bool is_repeated = is_first_response_ && response.kv().key() == key_ &&
                             response.kv().mod_revision() == mod_revision_;
    is_first_response_ = false;
    revision_ = response.header().revision();
    key_ = response.kv().key();
    mod_revision_ = response.kv().mod_revision();
    return is_repeated ? MessageAction::kDrop : MessageAction::kForward;
  }

  std::string Restart(HeaderList& headers) override {
    is_first_response_ = true;
    if (revision_ != 0)
      headers.SetOrAdd(etcd::kResumeRevisionKey, absl::StrCat(revision_), /*never_index=*/true);
    return request_frames_;
  }

  size_t state_bytes() const override { return request_frames_.size() + key_.size(); }

 private:
  void Clear() override { std::string().swap(request_frames_); }

  std::string request_frames_;
  bool is_first_response_ = true;
  // These fields describe the last response.
  int64_t revision_ = 0;
  std::string key_;
  int64_t mod_revision_ = 0;
};

}  // namespace

std::unique_ptr<Resumer> MakeKeepAliveResumer() {
  return std::make_unique<KeepAliveResumer>();
}

std::unique_ptr<Resumer> MakeObserveResumer() {
  return std::make_unique<ObserveResumer>();
}

}  // namespace synod::balancer
