#include "common/http/server/connection_limit.h"

#include <sys/epoll.h>

#include <array>
#include <optional>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/net/transport.h"

namespace synod {
namespace {

constexpr absl::Duration kProtocolDetectionTimeout = absl::Seconds(1);

std::string MakeHttp2Rejection(absl::string_view text) {
  // An empty SETTINGS frame, followed by a GOAWAY frame with error code ENHANCE_YOUR_CALM and a
  // last stream ID of 0. The length and debug data of the GOAWAY are filled in below.
  constexpr char kFrames[] = {0, 0, 0, 4, 0, 0, 0, 0, 0,  //
                              0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 11};
  constexpr size_t kGoawayLengthOffset = 11;  // Offset of the low byte of the length field.
  constexpr size_t kGoawayFixedBytes = 8;
  std::string frames = absl::StrCat(absl::string_view(kFrames, sizeof kFrames), text);
  frames[kGoawayLengthOffset] = static_cast<char>(kGoawayFixedBytes + text.size());
  return frames;
}

std::string MakeHttp1Rejection(absl::string_view text) {
  return absl::StrCat("HTTP/1.0 503 Service Unavailable\r\ncontent-type: text/plain\r\n",
                      "content-length: ", text.size() + 1, "\r\n\r\n", text, "\n");
}

// The write is not retried, because a new socket's send buffer has room for such a short message.
void SendRejection(Transport& client, absl::string_view text) {
  std::array<char, 16 << 10> buffer;
  const absl::string_view initial_bytes(buffer.data(), client.Read(absl::MakeSpan(buffer)).bytes);
  const bool is_http1 = initial_bytes.size() >= 3 && !absl::StartsWith(initial_bytes, "PRI");
  ByteQueue rejection;
  rejection.Append(is_http1 ? MakeHttp1Rejection(text) : MakeHttp2Rejection(text));
  client.Write(rejection);
}

}  // namespace

class ConnectionRejector::PendingConnection final : public EventLoop::Handler {
 public:
  PendingConnection(ConnectionRejector* owner, int fd)
      : owner_(owner),
        client_(std::in_place, fd),
        timer_(owner->loop_->AddTimer(kProtocolDetectionTimeout, [this] { RejectAndClose(); })) {
    owner_->loop_->Add(fd, EPOLLIN, this);
  }

  void OnEvents(uint32_t) override { RejectAndClose(); }

  // May be called more than once in the same loop iteration.
  void RejectAndClose() {
    if (!client_) return;
    EventLoop& loop = *owner_->loop_;
    loop.CancelTimer(timer_);
    loop.Remove(client_->fd());
    SendRejection(*client_, owner_->text_);
    client_.reset();
    auto& pending = owner_->pending_connections_;
    const auto self =
        absl::c_find_if(pending, [this](const auto& entry) { return entry.get() == this; });
    loop.DeleteLater(std::move(*self));
    pending.erase(self);
  }

 private:
  ConnectionRejector* const owner_;
  std::optional<Transport> client_;  // Empty once the connection is closed.
  const EventLoop::TimerId timer_;
};

ConnectionRejector::ConnectionRejector(EventLoop* loop, std::string text, size_t max_pending)
    : loop_(loop), text_(std::move(text)), max_pending_(max_pending) {
  SYNOD_CHECK(text_.size() < 247) << text_;  // The GOAWAY frame's length must fit in one byte.
}

ConnectionRejector::~ConnectionRejector() = default;

void ConnectionRejector::Add(int fd) {
  if (pending_connections_.size() == max_pending_) pending_connections_.front()->RejectAndClose();
  pending_connections_.push_back(std::make_unique<PendingConnection>(this, fd));
}

}  // namespace synod
