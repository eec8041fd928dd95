// What carries the streams of requests, as those who answer them see it: a session of HTTP/2 or
// HTTP/1.1, or what calls a method for somebody else (common/grpc/gateway/json_gateway.h).
//
// Thread-safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_HTTP_HTTP_SESSION_H_
#define SYNOD_COMMON_HTTP_HTTP_SESSION_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "common/http/header_list.h"
#include "common/http/http2_stream.h"

namespace synod {

// Its functions submit; what follows reaches the stream later. They do nothing for a stream that is
// closed.
class HttpSession {
 public:
  virtual ~HttpSession() = default;

  // Takes the body and trailers from stream->body; a body that has ended empty is no body.
  virtual void SubmitResponse(const HeaderList& headers, Http2Stream* stream) = 0;
  // stream->body has more to send, or has ended.
  virtual void Resume(Http2Stream* stream) = 0;
  // Ends the stream, for a reason among HTTP/2's codes.
  virtual void Reset(Http2Stream* stream, uint32_t code) = 0;
  // `n` bytes that OnData delivered are no longer held.
  virtual void Release(Http2Stream* stream, size_t n) = 0;
  // The stream has stopped holding back its request (GrpcCall::PauseRequest).
  virtual void OnRequestResumed() {}

  virtual bool closed() const = 0;

  // Bytes that the peer's connection has taken so far, of all streams; 0 where nobody counts them.
  virtual uint64_t written() const { return 0; }

  // The common name in the client's certificate. Empty when there is none, and of clients of the
  // JSON gateway: as in etcd it does not say who they are.
  virtual std::string PeerName() const { return ""; }
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP_SESSION_H_
