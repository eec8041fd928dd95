#include "tests/support/process/delay_proxy.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <deque>
#include <list>
#include <vector>

#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::testing {
namespace {

constexpr size_t kReadBufferBytes = 64 * 1024;
// Maximum number of bytes buffered in each direction. When the buffer is full, the relay stops
// reading to apply backpressure to the sender.
constexpr size_t kMaxBufferedBytes = 8 * 1024 * 1024;
// With a rate limit, the buffer holds the data in transit plus a queue of this length.
constexpr int64_t kMaxQueueMicroseconds = 50'000;

struct Chunk {
  absl::Time due_time;
  std::string bytes;
};

// Data waiting to be written to one socket.
struct RelayBuffer {
  std::deque<Chunk> chunks;
  size_t buffered_bytes = 0;

  bool IsDue(absl::Time now) const { return !chunks.empty() && chunks.front().due_time <= now; }
};

struct Relay {
  int client_fd = -1;
  int server_fd = -1;
  RelayBuffer to_server;
  RelayBuffer to_client;
  bool frozen = false;  // If true, the sockets stay open but no data is forwarded.
};

// Reads available data into `buffer`. Returns false if the connection is closed or broken.
bool Receive(int source_fd, absl::Time due_time, RelayBuffer& buffer) {
  std::string bytes(kReadBufferBytes, '\0');
  const ssize_t count = recv(source_fd, bytes.data(), bytes.size(), MSG_DONTWAIT);
  if (count == 0) return false;
  if (count < 0) return errno == EAGAIN || errno == EINTR;
  bytes.resize(static_cast<size_t>(count));
  buffer.buffered_bytes += bytes.size();
  buffer.chunks.push_back({due_time, std::move(bytes)});
  return true;
}

// Writes the chunks that are due. Returns false if the connection is broken.
bool SendDueChunks(int target_fd, absl::Time now, RelayBuffer& buffer) {
  while (buffer.IsDue(now)) {
    std::string& bytes = buffer.chunks.front().bytes;
    const ssize_t count = send(target_fd, bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (count < 0) return errno == EAGAIN || errno == EINTR;
    buffer.buffered_bytes -= static_cast<size_t>(count);
    bytes.erase(0, static_cast<size_t>(count));
    if (bytes.empty()) buffer.chunks.pop_front();
  }
  return true;
}

short PollEvents(const RelayBuffer& in, const RelayBuffer& out, absl::Time now, size_t capacity) {
  return static_cast<short>((in.buffered_bytes < capacity ? POLLIN : 0) |
                            (out.IsDue(now) ? POLLOUT : 0));
}

int Connect(int port) {
  const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const sockaddr_in address = LoopbackAddress(port);
  if (connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0) return fd;
  close(fd);
  return -1;
}

void SetNoDelay(int fd) {
  const int on = 1;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
}

void Accept(int listener_fd, int target_port, std::list<Relay>& relays) {
  const int client_fd = accept4(listener_fd, nullptr, nullptr, SOCK_CLOEXEC);
  if (client_fd < 0) return;
  const int server_fd = Connect(target_port);
  if (server_fd < 0) {
    close(client_fd);
    return;
  }
  SetNoDelay(client_fd);
  SetNoDelay(server_fd);
  relays.push_back({client_fd, server_fd, {}, {}});
}

void Close(const Relay& relay) {
  close(relay.client_fd);
  close(relay.server_fd);
}

// Returns the number of milliseconds until the next chunk is due, rounded up, or -1 if no chunk is
// waiting.
int PollTimeoutMs(const std::list<Relay>& relays, absl::Time now) {
  absl::Duration wait = absl::InfiniteDuration();
  for (const Relay& relay : relays) {
    if (relay.frozen) continue;
    for (const RelayBuffer* buffer : {&relay.to_server, &relay.to_client}) {
      // A chunk that is already due is waiting for POLLOUT and needs no timeout.
      if (!buffer->chunks.empty() && !buffer->IsDue(now)) {
        wait = std::min(wait, buffer->chunks.front().due_time - now);
      }
    }
  }
  if (wait == absl::InfiniteDuration()) return -1;
  return static_cast<int>(absl::ToInt64Milliseconds(wait)) + 1;
}

}  // namespace

DelayProxy::DelayProxy(int port, int target_port) : target_port_(target_port) {
  listener_fd_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  stop_event_fd_ = eventfd(0, EFD_CLOEXEC);
  const int on = 1;
  setsockopt(listener_fd_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
  const sockaddr_in address = LoopbackAddress(port);
  SYNOD_CHECK(bind(listener_fd_, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) ==
              0);
  SYNOD_CHECK(listen(listener_fd_, 64) == 0);
  thread_ = std::thread([this] { Run(); });
}

DelayProxy::~DelayProxy() {
  eventfd_write(stop_event_fd_, 1);
  thread_.join();
  close(listener_fd_);
  close(stop_event_fd_);
}

void DelayProxy::SetDelay(absl::Duration delay, Direction direction) {
  delays_us_[direction] = absl::ToInt64Microseconds(delay);
}

void DelayProxy::Run() {
  std::list<Relay> relays;
  Random random(RandomNumber());
  const auto receive = [&](Relay& relay, Direction direction, absl::Time now) {
    const absl::Time due_time = now + absl::Microseconds(delays_us_[direction].load());
    const int source_fd = direction == kToServer ? relay.client_fd : relay.server_fd;
    RelayBuffer& buffer = direction == kToServer ? relay.to_server : relay.to_client;
    const size_t index = buffer.chunks.size();
    const bool is_alive = Receive(source_fd, due_time, buffer);
    if (buffer.chunks.size() == index) return is_alive;
    Chunk& chunk = buffer.chunks.back();
    relayed_bytes_ += chunk.bytes.size();
    if (const int64_t rate = bytes_per_second_; rate > 0) {
      if (index > 0) chunk.due_time = std::max(due_time, buffer.chunks[index - 1].due_time);
      chunk.due_time += absl::Seconds(chunk.bytes.size()) / rate;
    }
    const int64_t bits = 8 * std::ssize(chunk.bytes);
    int64_t bit = bits_until_flip_[direction].fetch_sub(bits);
    if (random.Chance(corruption_probability_))
      bit = static_cast<int64_t>(random.Below(8 * chunk.bytes.size()));
    if (bit >= 0 && bit < bits) {
      chunk.bytes[static_cast<size_t>(bit / 8)] ^= static_cast<char>(1 << (bit % 8));
      ++flipped_bits_;
    }
    return is_alive;
  };
  while (true) {
    absl::Time now = absl::Now();
    size_t capacity = kMaxBufferedBytes;
    if (const int64_t rate = bytes_per_second_; rate > 0) {
      const int64_t delay_us = std::max<int64_t>(delays_us_[kToServer], delays_us_[kToClient]);
      capacity = static_cast<size_t>(1 + rate * (delay_us + kMaxQueueMicroseconds) / 1'000'000);
    }
    std::vector<pollfd> fds = {{stop_event_fd_, POLLIN, 0}, {listener_fd_, POLLIN, 0}};
    for (const Relay& relay : relays) {
      if (relay.frozen) continue;
      fds.push_back(
          {relay.client_fd, PollEvents(relay.to_server, relay.to_client, now, capacity), 0});
      fds.push_back(
          {relay.server_fd, PollEvents(relay.to_client, relay.to_server, now, capacity), 0});
    }
    poll(fds.data(), fds.size(), PollTimeoutMs(relays, now));
    if (fds[0].revents != 0) break;
    now = absl::Now();
    if (freeze_requested_.exchange(false)) {
      for (Relay& relay : relays) relay.frozen = true;
      continue;
    }
    size_t fd_index = 2;
    for (auto relay = relays.begin(); relay != relays.end();) {
      if (relay->frozen) {
        ++relay;
        continue;
      }
      constexpr short kReadable = POLLIN | POLLHUP | POLLERR;
      bool is_alive = true;
      if (fds[fd_index].revents & kReadable) is_alive &= receive(*relay, kToServer, now);
      if (fds[fd_index + 1].revents & kReadable) is_alive &= receive(*relay, kToClient, now);
      is_alive = is_alive && SendDueChunks(relay->server_fd, now, relay->to_server) &&
                 SendDueChunks(relay->client_fd, now, relay->to_client);
      fd_index += 2;
      if (!is_alive) Close(*relay);
      relay = is_alive ? std::next(relay) : relays.erase(relay);
    }
    if (fds[1].revents != 0) Accept(listener_fd_, target_port_, relays);
  }
  for (const Relay& relay : relays) Close(relay);
}

}  // namespace synod::testing
