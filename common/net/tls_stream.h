// Reads and writes the data of a TLS session whose handshake has ended.
//
// By itself, OpenSSL makes one system call for each record that it sends, and two for each that it
// receives. This class stands between OpenSSL and the socket, and passes several records at once.
//
// Invariants:
//  1. Read() decrypts every complete record that it receives, because epoll reports only the data
//     that is still in the socket.
//  2. Write() reports the bytes of a record only once the socket has all of that record. The peer
//     therefore cannot have seen any byte that has not been reported.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_NET_TLS_STREAM_H_
#define SYNOD_COMMON_NET_TLS_STREAM_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/net/byte_queue.h"
#include "common/net/io_result.h"
#include "common/tls/tls_session.h"

namespace synod {

// Returns a human-readable reason for the session's failure, and clears OpenSSL's error queue.
std::string TakeTlsError(const ssl_st* session);

class TlsStream {
 public:
  // The plaintext limit of RFC 8446, section 5.1.
  static constexpr size_t kMaxRecordBytes = 16 << 10;

  // `session` must not be used for I/O afterward. It and `fd` must outlive the stream.
  TlsStream(int fd, ssl_st* session);
  TlsStream(const TlsStream&) = delete;
  TlsStream& operator=(const TlsStream&) = delete;
  // Sends close_notify, unless a write is incomplete.
  ~TlsStream();

  // Precondition: buffer.size() > kMaxRecordBytes.
  IoResult Read(absl::Span<char> buffer);
  // Writes a prefix of `queue`. The caller must consume that prefix, and may otherwise only append
  // to the queue before the next call.
  IoResult Write(const ByteQueue& queue);

 private:
  struct Callbacks;  // For OpenSSL's BIO.

  struct Record {
    size_t end;  // The offset in `output_`.
    size_t plain_bytes;
  };

  // These two methods return false if OpenSSL has not taken all bytes.
  bool EncryptBatch(const ByteQueue& queue);
  bool Encrypt(absl::string_view plaintext);
  IoResult SendRecords();
  void SendAlerts();
  IoResult TakeFailure() const;  // Returns why the last call of OpenSSL has not succeeded.

  const int fd_;
  ssl_st* const session_;

  // These fields describe the running call of Read().
  size_t receive_limit_ = 0;  // The size of the next recv(), or 0 if none may follow.
  absl::string_view input_;   // Received, but not yet passed to OpenSSL.
  bool has_filled_input_ = false;
  bool is_at_end_ = false;

  std::string read_error_;  // Has followed the data of the last read, so the next one reports it.

  std::string output_;           // Has no capacity while it is empty.
  std::vector<Record> records_;  // Those in `output_` that have data and have not been reported.
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_TLS_STREAM_H_
