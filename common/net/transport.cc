#include "common/net/transport.h"

#include <linux/sockios.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstring>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/tls/peer_rules.h"
#include "common/tls/tls_context.h"

namespace synod {
namespace {

constexpr char kClosedByPeer[] = "the peer closed the connection";

// Limits on the input that is discarded before a close. A peer could otherwise keep sending.
constexpr int kMaxDiscardingReads = 16;
constexpr size_t kDiscardedBytesPerRead = 1 << 20;

constexpr size_t kMaxPiecesPerWrite = 128;

// Converts the return value of recv() or send() to an IoResult.
IoResult ToIoResult(ssize_t n) {
  if (n >= 0) return {.bytes = static_cast<size_t>(n)};
  if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) {
    return {.kind = IoResult::kWouldBlock};
  }
  return {.kind = IoResult::kClosed, .error = std::strerror(errno)};
}

// Returns a human-readable reason for the session's failure and clears OpenSSL's error queue.
std::string TlsError(const SSL* tls) {
  const bool verifies_peer = SSL_get_verify_mode(tls) != SSL_VERIFY_NONE;
  const auto verify_result = verifies_peer ? SSL_get_verify_result(tls) : X509_V_OK;
  const auto error = ERR_peek_last_error();
  ERR_clear_error();
  if (verify_result == X509_V_ERR_APPLICATION_VERIFICATION) {
    return "TLS: the peer's certificate has none of the allowed names";
  }
  if (verify_result != X509_V_OK) {
    return absl::StrCat("TLS: peer certificate verification failed: ",
                        X509_verify_cert_error_string(verify_result));
  }
  const char* const reason = ERR_reason_error_string(error);
  if (reason != nullptr) return absl::StrCat("TLS: ", reason);
  return errno == 0 ? kClosedByPeer : std::strerror(errno);
}

// Returns why an established session must carry no more data, or null if it may.
const char* FindReasonToDistrust(SSL* tls) {
  if (IsPeerRevoked(tls)) return "TLS: the peer's certificate has been revoked";
  if (HasLostTrust(tls)) return "TLS: the CA of the peer's certificate is no longer trusted";
  return nullptr;
}

const X509* VerifiedCertificate(const SSL* tls) {
  if (tls == nullptr || SSL_get_verify_result(tls) != X509_V_OK) return nullptr;
  return SSL_get0_peer_certificate(tls);
}

}  // namespace

Transport::Transport(int fd, TlsSession tls) : fd_(fd), tls_(std::move(tls)) {}

Transport::~Transport() {
  // Send close_notify. The result is ignored because there is no need to wait for the peer's reply.
  if (tls_ != nullptr && SSL_is_init_finished(tls_.get()) == 1) SSL_shutdown(tls_.get());
  ERR_clear_error();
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
  SYNOD_CHECK(buffer.size() >= kMinReadBufferBytes) << buffer.size();
  if (tls_ != nullptr) return ReadTls(buffer);
  const ssize_t n = recv(fd_, buffer.data(), buffer.size(), 0);
  if (n == 0) return {.kind = IoResult::kClosed, .error = kClosedByPeer};
  return ToIoResult(n);
}

// Reads TLS records until the buffer has no room for another full record.
IoResult Transport::ReadTls(absl::Span<char> buffer) {
  if (const char* const reason = FindReasonToDistrust(tls_.get()))
    return {.kind = IoResult::kClosed, .error = reason};
  size_t bytes_read = 0;
  while (buffer.size() - bytes_read >= kMinReadBufferBytes) {
    const size_t available = std::min<size_t>(buffer.size() - bytes_read, INT_MAX);
    const int n = SSL_read(tls_.get(), buffer.data() + bytes_read, static_cast<int>(available));
    // If some bytes were read, return them. The next read reports the EOF or error again.
    if (n <= 0 && bytes_read == 0) return ToTlsIoResult(n);
    if (n <= 0) break;
    bytes_read += static_cast<size_t>(n);
  }
  ERR_clear_error();
  return {.bytes = bytes_read};
}

IoResult Transport::Write(absl::string_view bytes) {
  if (tls_ == nullptr) return ToIoResult(send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL));
  if (const char* const reason = FindReasonToDistrust(tls_.get()))
    return {.kind = IoResult::kClosed, .error = reason};
  const size_t size = std::min<size_t>(bytes.size(), INT_MAX);
  return ToTlsIoResult(SSL_write(tls_.get(), bytes.data(), static_cast<int>(size)));
}

IoResult Transport::Write(ByteQueue& queue) {
  if (tls_ != nullptr || !queue.has_slices()) return Write(queue.Flatten());
  std::array<iovec, kMaxPiecesPerWrite> pieces;
  size_t count = 0;
  queue.VisitPieces([&](absl::string_view piece) {
    pieces[count++] = {const_cast<char*>(piece.data()), piece.size()};
    return count < pieces.size();
  });
  msghdr message{};
  message.msg_iov = pieces.data();
  message.msg_iovlen = count;
  return ToIoResult(sendmsg(fd_, &message, MSG_NOSIGNAL));
}

IoResult Transport::ToTlsIoResult(int result) {
  if (result > 0) return {.bytes = static_cast<size_t>(result)};
  switch (SSL_get_error(tls_.get(), result)) {
    case SSL_ERROR_WANT_READ:
    case SSL_ERROR_WANT_WRITE:
      return {.kind = IoResult::kWouldBlock};
    case SSL_ERROR_ZERO_RETURN:
      return {.kind = IoResult::kClosed, .error = kClosedByPeer};
    default:
      return {.kind = IoResult::kClosed, .error = TlsError(tls_.get())};
  }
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
  if (result == 1) return {};
  switch (SSL_get_error(tls_.get(), result)) {
    case SSL_ERROR_WANT_READ:
      return {.wait_events = EPOLLIN};
    case SSL_ERROR_WANT_WRITE:
      return {.wait_events = EPOLLOUT};
    case SSL_ERROR_SSL:
      if (ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_HTTP_REQUEST) RejectPlainHttp();
      return {.error = TlsError(tls_.get()), .tls_failed = true};
    default:
      return {.error = TlsError(tls_.get())};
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
