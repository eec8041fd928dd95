#include "common/net/transport.h"

#include <linux/sockios.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "common/base/check.h"
#include "common/tls/peer_rules.h"

namespace synod {
namespace {

// Limits on the input that is discarded before a close. A peer could otherwise keep sending.
constexpr int kMaxDiscardingReads = 16;
constexpr size_t kDiscardedBytesPerRead = 1 << 20;

constexpr size_t kMaxPiecesPerWrite = 128;

const X509* VerifiedCertificate(const SSL* tls) {
  if (tls == nullptr || SSL_get_verify_result(tls) != X509_V_OK) return nullptr;
  return SSL_get0_peer_certificate(tls);
}

}  // namespace

Transport::Transport(int fd, TlsSession tls) : fd_(fd), tls_(std::move(tls)) {}

Transport::~Transport() {
  tls_stream_.reset();
  // Discard unread input first. Otherwise close() sends a TCP reset, and the peer may lose the data
  // that was sent last.
  shutdown(fd_, SHUT_WR);
  for (int i = 0; i < kMaxDiscardingReads; ++i) {
    if (recv(fd_, nullptr, kDiscardedBytesPerRead, MSG_TRUNC | MSG_DONTWAIT) <= 0) break;
  }
  close(fd_);
}

std::string Transport::PeerName() const {
  const X509* const certificate = VerifiedCertificate(tls_.get());
  return certificate == nullptr ? "" : CommonNameOf(certificate);
}

std::string Transport::PeerIdentity() const {
  return VerifiedCertificate(tls_.get()) == nullptr ? "" : DescribeCertificate(tls_.get());
}

size_t Transport::UnacknowledgedBytes() const {
  int bytes = 0;
  return ioctl(fd_, SIOCOUTQ, &bytes) == 0 ? static_cast<size_t>(bytes) : 0;
}

bool Transport::HasUnsentBytes() const {
  int bytes = 0;
  // Emulators such as QEMU lack this request. The unacknowledged bytes include the unsent ones.
  if (ioctl(fd_, SIOCOUTQNSD, &bytes) != 0) return UnacknowledgedBytes() > 0;
  return bytes > 0;
}

void Transport::ShutdownWrite() {
  shutdown(fd_, SHUT_WR);
}

IoResult Transport::Read(absl::Span<char> buffer) {
  if (tls_stream_) return tls_stream_->Read(buffer);
  SYNOD_CHECK(tls_ == nullptr) << "the handshake has not ended";
  const ssize_t n = recv(fd_, buffer.data(), buffer.size(), 0);
  if (n == 0) return {.kind = IoResult::kClosed, .error = kClosedByPeer};
  IoResult result = IoResult::Of(n);
  result.may_have_more = result.bytes == buffer.size();
  return result;
}

IoResult Transport::Write(const ByteQueue& queue) {
  if (tls_stream_) return tls_stream_->Write(queue);
  SYNOD_CHECK(tls_ == nullptr) << "the handshake has not ended";
  std::array<iovec, kMaxPiecesPerWrite> pieces;
  size_t count = 0;
  queue.VisitPieces([&](absl::string_view piece) {
    pieces[count++] = {const_cast<char*>(piece.data()), piece.size()};
    return count < pieces.size();
  });
  if (count == 1)  // This system call is cheaper.
    return IoResult::Of(send(fd_, pieces[0].iov_base, pieces[0].iov_len, MSG_NOSIGNAL));

  msghdr message{};
  message.msg_iov = pieces.data();
  message.msg_iovlen = count;
  return IoResult::Of(sendmsg(fd_, &message, MSG_NOSIGNAL));
}

Transport::OpenResult Transport::Open() {
  int error = 0;
  socklen_t size = sizeof error;
  if (getsockopt(fd_, SOL_SOCKET, SO_ERROR, &error, &size) != 0) error = errno;
  if (error != 0) return {.error = std::strerror(error)};
  return tls_ == nullptr ? OpenResult() : Handshake();
}

Transport::OpenResult Transport::Handshake() {
  ERR_clear_error();
  errno = 0;
  const int result = SSL_do_handshake(tls_.get());
  if (result == 1) {
    if (!tls_stream_) tls_stream_.emplace(fd_, tls_.get());
    return {};
  }
  switch (SSL_get_error(tls_.get(), result)) {
    case SSL_ERROR_WANT_READ:
      return {.wait_events = EPOLLIN};
    case SSL_ERROR_WANT_WRITE:
      return {.wait_events = EPOLLOUT};
    case SSL_ERROR_SSL:
      if (ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_HTTP_REQUEST) RejectPlainHttp();
      return {.error = TakeTlsError(tls_.get()), .tls_failed = true};
    default:
      return {.error = TakeTlsError(tls_.get())};
  }
}

// Responds to a client that used http:// instead of https://.
void Transport::RejectPlainHttp() {
  constexpr absl::string_view kResponse =
      "HTTP/1.0 400 Bad Request\r\ncontent-type: text/plain\r\n\r\n"
      "This port requires TLS; use https://\n";
  send(fd_, kResponse.data(), kResponse.size(), MSG_NOSIGNAL);
}

}  // namespace synod
