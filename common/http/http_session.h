// The interface that request handlers use to send responses. Implemented by the HTTP/2 and HTTP/1.1
// sessions and by the JSON gateway (common/grpc/gateway/json_gateway.h).
//
// Not thread-safe. Each session belongs to one event loop.
#ifndef SYNOD_COMMON_HTTP_HTTP_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP_SESSION_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod {

// The methods only queue work; any resulting stream callbacks run later. A method does nothing if
// its stream is closed.
class HttpSession {
 public:
  virtual ~HttpSession() = default;

  // Submits the response headers. The body and trailers are read from stream->body. If the body has
  // ended and is empty, only the headers are sent.
  virtual void SubmitResponse(const HeaderList& headers, Http2Stream* stream) = 0;
  // Notifies the session that stream->body has more data or has ended.
  virtual void Resume(Http2Stream* stream) = 0;
  // Aborts the stream with an HTTP/2 error code.
  virtual void Reset(Http2Stream* stream, uint32_t code) = 0;
  // Reports that the stream has consumed `n` of the bytes delivered by OnData(), so that flow
  // control lets the peer send more.
  virtual void Release(Http2Stream* stream, size_t n) = 0;
  // These three methods have an effect only in HTTP/2, except for kPausedWindow.
  // Returns the number of bytes that the stream's flow control allows this side to send.
  virtual size_t SendCredit(const Http2Stream*) const { return 0; }
  // Sets how many unreleased bytes the peer may send on the stream, and returns the unreleased
  // bytes plus the peer's credit. The result can exceed `bytes`, because credit cannot be revoked.
  // Zero selects the initial window, and kPausedWindow grants no further credit.
  static constexpr size_t kPausedWindow = 1;
  virtual size_t SetWindow(Http2Stream*, size_t bytes) { return bytes; }
  // Changes the initial window of all streams. This does revoke credit (RFC 9113, section 6.9.2).
  virtual void SetInitialWindow(size_t /*bytes*/) {}

  // Reports that the data from OnData() was decompressed to `bytes`. An HTTP/2 session then serves
  // other connections first, as if it had read that much.
  virtual void OnDecompressed(size_t /*bytes*/) {}

  // Called when the stream resumes reading its request after GrpcCall::PauseRequest().
  virtual void OnRequestResumed() {}

  virtual bool closed() const = 0;

  // Returns the total bytes written to the connection for all streams, or 0 if the session does not
  // track them.
  virtual uint64_t bytes_written() const { return 0; }

  // Returns the common name in the client's certificate, or an empty string if there is none.
  // Always empty for the JSON gateway because, as in etcd, certificates do not authenticate gateway
  // clients.
  virtual std::string PeerName() const { return ""; }
  // See Transport::PeerIdentity().
  virtual std::string PeerIdentity() const { return ""; }
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP_SESSION_H_
