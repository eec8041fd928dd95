#include "common/net/tls_stream.h"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/tls/peer_rules.h"
#include "common/tls/tls_context.h"

namespace synod {
namespace {

// A message of 64 KiB and its framing fit in one batch. A blocked connection keeps one batch.
constexpr size_t kMaxBatchBytes = 5 * TlsStream::kMaxRecordBytes;
// Leaves room for the headers and tags of a batch. Only a peer that provokes alerts and does not
// read them can exceed this.
constexpr size_t kMaxTlsOutputBytes = 2 * kMaxBatchBytes;

// Returns why an established session must carry no more data, or null if it may.
const char* FindReasonToDistrust(SSL* session) {
  if (IsPeerRevoked(session)) return "TLS: the peer's certificate has been revoked";
  if (HasLostTrust(session)) return "TLS: the CA of the peer's certificate is no longer trusted";
  return nullptr;
}

// The connections of a thread take turns with one buffer.
std::string& SpareTlsOutput() {
  static thread_local std::string buffer;
  return buffer;
}

}  // namespace

std::string TakeTlsError(const SSL* session) {
  const bool verifies_peer = SSL_get_verify_mode(session) != SSL_VERIFY_NONE;
  const auto verify_result = verifies_peer ? SSL_get_verify_result(session) : X509_V_OK;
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

// See BIO_meth_new(3).
struct TlsStream::Callbacks {
  static TlsStream& Self(BIO* bio) { return *static_cast<TlsStream*>(BIO_get_data(bio)); }

  static int Read(BIO* bio, char* out, int max_bytes) {
    TlsStream& self = Self(bio);
    BIO_clear_retry_flags(bio);
    if (const size_t limit = std::exchange(self.receive_limit_, 0)) {
      static thread_local std::vector<char> buffer;
      if (buffer.size() < limit) buffer.resize(limit);
      const ssize_t n = recv(self.fd_, buffer.data(), limit, 0);
      self.is_at_end_ = n == 0;
      if (n == 0 || (n < 0 && BIO_sock_non_fatal_error(errno) == 0)) return static_cast<int>(n);
      self.input_ = {buffer.data(), static_cast<size_t>(std::max<ssize_t>(n, 0))};
      self.has_filled_input_ = self.input_.size() == limit;
    }
    if (self.input_.empty()) {
      BIO_set_retry_read(bio);
      return -1;
    }

    const size_t count = self.input_.copy(out, static_cast<size_t>(max_bytes));
    self.input_.remove_prefix(count);
    return static_cast<int>(count);
  }

  static int Write(BIO* bio, const char* bytes, int count) {
    std::string& output = Self(bio).output_;
    if (output.size() > kMaxTlsOutputBytes) return -1;
    if (output.empty()) output.swap(SpareTlsOutput());
    output.append(bytes, static_cast<size_t>(count));
    return count;
  }

  // NOLINTNEXTLINE(google-runtime-int): OpenSSL's signature
  static long Control(BIO* bio, int command, long /*number*/, void* /*pointer*/) {
    return command == BIO_CTRL_FLUSH || (command == BIO_CTRL_EOF && Self(bio).is_at_end_) ? 1 : 0;
  }

  static BIO_METHOD* Make() {
    BIO_METHOD* const method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "batches");
    SYNOD_CHECK(method != nullptr);
    BIO_meth_set_read(method, Read);
    BIO_meth_set_write(method, Write);
    BIO_meth_set_ctrl(method, Control);
    return method;
  }
};

// OpenSSL does not read ahead, so the BIO of the handshake has left all later data in the socket.
TlsStream::TlsStream(int fd, SSL* session) : fd_(fd), session_(session) {
  static const BIO_METHOD* const kMethod = Callbacks::Make();
  BIO* const bio = BIO_new(kMethod);
  SYNOD_CHECK(bio != nullptr);
  BIO_set_data(bio, this);
  BIO_set_init(bio, 1);
  SSL_set_bio(session, bio, bio);
}

TlsStream::~TlsStream() {
  if (SSL_is_init_finished(session_) == 1) SSL_shutdown(session_);
  ERR_clear_error();
  SendAlerts();
}

IoResult TlsStream::Read(absl::Span<char> buffer) {
  SYNOD_CHECK(buffer.size() > kMaxRecordBytes) << buffer.size();
  if (const char* const reason = FindReasonToDistrust(session_))
    return {.kind = IoResult::kClosed, .error = reason};
  if (!read_error_.empty()) return {.kind = IoResult::kClosed, .error = read_error_};
  // OpenSSL may hold the beginning of one record. Every other is longer than its plaintext.
  receive_limit_ = buffer.size() - kMaxRecordBytes;
  has_filled_input_ = false;

  size_t bytes = 0;
  size_t count = 0;
  while (SSL_read_ex(session_, buffer.data() + bytes, buffer.size() - bytes, &count) == 1)
    bytes += count;
  IoResult end = TakeFailure();
  receive_limit_ = 0;
  input_ = {};
  SendAlerts();
  if (bytes == 0) return end;
  read_error_ = std::move(end.error);
  return {.bytes = bytes, .may_have_more = has_filled_input_ || !read_error_.empty()};
}

IoResult TlsStream::Write(const ByteQueue& queue) {
  if (const char* const reason = FindReasonToDistrust(session_))
    return {.kind = IoResult::kClosed, .error = reason};
  if (!records_.empty() || EncryptBatch(queue)) return SendRecords();

  // OpenSSL refuses to write until it has the rest of a handshake message, which only a message of
  // several records can cause. Waiting for a socket that is already writable would be a busy loop.
  IoResult failure = TakeFailure();
  if (failure.kind == IoResult::kClosed) return failure;
  return {.kind = IoResult::kClosed, .error = "TLS: the peer has paused in a handshake message"};
}

// Small pieces, such as the headers of frames, must not become records of their own.
bool TlsStream::EncryptBatch(const ByteQueue& queue) {
  std::array<char, kMaxRecordBytes> joined;
  size_t joined_bytes = 0;
  size_t remaining_bytes = std::min(queue.size(), kMaxBatchBytes);
  bool is_ok = true;
  queue.VisitPieces([&](absl::string_view piece) {
    while (is_ok && !piece.empty() && remaining_bytes > 0) {
      const size_t record_bytes = std::min(remaining_bytes, kMaxRecordBytes);
      absl::string_view record = piece.substr(0, record_bytes - joined_bytes);
      piece.remove_prefix(record.size());
      if (record.size() < record_bytes) {
        joined_bytes += record.copy(joined.data() + joined_bytes, record.size());
        if (joined_bytes < record_bytes) break;
        record = {joined.data(), std::exchange(joined_bytes, 0)};
      }
      is_ok = Encrypt(record);
      remaining_bytes -= record_bytes;
    }
    return is_ok && remaining_bytes > 0;
  });
  return is_ok;
}

// Each call of OpenSSL writes one record, which is shorter if the peer has asked for that.
bool TlsStream::Encrypt(absl::string_view plaintext) {
  for (size_t count = 0; !plaintext.empty(); plaintext.remove_prefix(count)) {
    if (SSL_write_ex(session_, plaintext.data(), plaintext.size(), &count) != 1) return false;
    records_.push_back({output_.size(), count});
  }
  return true;
}

IoResult TlsStream::SendRecords() {
  IoResult sent = IoResult::Of(send(fd_, output_.data(), output_.size(), MSG_NOSIGNAL));
  if (sent.kind == IoResult::kClosed) return sent;

  size_t plain_bytes = 0;
  std::erase_if(records_, [&](const Record& record) {
    if (record.end <= sent.bytes) plain_bytes += record.plain_bytes;
    return record.end <= sent.bytes;
  });
  for (Record& record : records_) record.end -= sent.bytes;

  // A blocked connection keeps only the unsent bytes, and returns the large buffer.
  std::string buffer = output_.substr(sent.bytes);
  buffer.swap(output_);
  buffer.clear();
  if (buffer.capacity() > SpareTlsOutput().capacity()) buffer.swap(SpareTlsOutput());
  return {.kind = plain_bytes > 0 ? IoResult::kOk : IoResult::kWouldBlock, .bytes = plain_bytes};
}

// An alert that follows data waits for the next Write(), because of invariant 2.
void TlsStream::SendAlerts() {
  if (!output_.empty() && records_.empty()) SendRecords();
}

IoResult TlsStream::TakeFailure() const {
  switch (SSL_get_error(session_, /*ret=*/0)) {
    case SSL_ERROR_WANT_READ:
      return {.kind = IoResult::kWouldBlock};
    case SSL_ERROR_ZERO_RETURN:
      return {.kind = IoResult::kClosed, .error = kClosedByPeer};
    default:
      return {.kind = IoResult::kClosed, .error = TakeTlsError(session_)};
  }
}

}  // namespace synod
