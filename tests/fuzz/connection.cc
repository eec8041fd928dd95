#include "tests/fuzz/connection.h"

#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <utility>

#include "common/base/check.h"

namespace synod::fuzz {
namespace {

// After sending all of its data, the remote end may stay connected for this many steps (event loop
// iterations). At one second per step, that is longer than every timeout in the code under test.
constexpr int kLingerSteps = 60;

// This limit is high enough for the longest input to be sent at one byte per step.
constexpr int kMaxSteps = 1 << 20;

}  // namespace

RemoteBehavior::RemoteBehavior(absl::string_view input) {
  constexpr std::array<size_t, 4> kChunkSizes = {64 << 10, 1, 9, 100};
  const auto behavior_bits = static_cast<unsigned char>(input.empty() ? 0 : input.front());
  bytes_per_step = kChunkSizes[behavior_bits & 3];
  reads_responses = (behavior_bits & 4) == 0;
  stays_connected = (behavior_bits & 8) != 0;
  step_duration = (behavior_bits & 16) == 0 ? absl::Milliseconds(1) : absl::Seconds(1);
}

void SteppedLoop::RunUntil(std::function<bool()> is_done) {
  is_done_ = std::move(is_done);
  loop_.Post([this] { RunOnce(); });
  loop_.Run();
}

// Reposts itself on every iteration so that the loop never blocks waiting for events.
void SteppedLoop::RunOnce() {
  if (is_done_()) return loop_.Stop();
  SYNOD_CHECK(++step_count_ < kMaxSteps) << "connection did not close within the step limit";
  clock_.Advance(step_duration_);
  loop_.Post([this] { RunOnce(); });
}

RemoteEnd::RemoteEnd(EventLoop* loop, int fd, const RemoteBehavior& behavior,
                     absl::string_view data)
    : loop_(loop),
      fd_(fd),
      behavior_(behavior),
      unsent_data_(data),
      remaining_linger_steps_(behavior.stays_connected ? kLingerSteps : 0) {
  loop_->Add(fd_, behavior.reads_responses ? EPOLLIN | EPOLLOUT : EPOLLOUT, this);
}

RemoteEnd::~RemoteEnd() {
  Close();
}

void RemoteEnd::Close() {
  if (fd_ < 0) return;
  loop_->Remove(fd_);
  close(std::exchange(fd_, -1));
}

void RemoteEnd::OnEvents(uint32_t epoll_events) {
  if (fd_ < 0) return;
  if ((epoll_events & EPOLLIN) != 0) {
    std::array<char, 64 << 10> buffer;
    const ssize_t n = recv(fd_, buffer.data(), buffer.size(), 0);
    if (n == 0 || (n < 0 && errno != EAGAIN)) return Close();
    if (n > 0) received_.append(buffer.data(), static_cast<size_t>(n));
  }
  if ((epoll_events & (EPOLLHUP | EPOLLERR)) != 0) return Close();
  if ((epoll_events & EPOLLOUT) == 0) return;
  if (!unsent_data_.empty()) {
    const size_t size = std::min(unsent_data_.size(), behavior_.bytes_per_step);
    const ssize_t n = send(fd_, unsent_data_.data(), size, MSG_NOSIGNAL);
    if (n > 0) unsent_data_.remove_prefix(static_cast<size_t>(n));
  } else if (remaining_linger_steps_-- == 0) {
    shutdown(fd_, SHUT_WR);
    loop_->Modify(fd_, EPOLLIN, this);
  }
}

SocketPair::SocketPair() {
  int fds[2];
  SYNOD_CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds) == 0)
      << "errno=" << errno;
  local_fd = fds[0];
  remote_fd = fds[1];
}

}  // namespace synod::fuzz
