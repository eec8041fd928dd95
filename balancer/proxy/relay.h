// Moves the bytes of one call between the client's side (Call) and the backend's side
// (BackendCall). The relay decides what is kept for a retry, and when the client sees a response.
//
//   PlainRelay        Passes the bytes on as they arrive.
//   HedgedRelay       Runs the further attempts of a route's retry or hedging policy.
//   HeldRelay         Holds a cluster's response until it is complete.
//   ResumedRelay      Continues a cluster's stream on another node.
//   MultiplexedRelay  Spreads the watchers of one stream over several shards.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_PROXY_RELAY_H_
#define SYNOD_BALANCER_PROXY_RELAY_H_

#include <cstddef>
#include <optional>

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class Relay {
 public:
  Relay() = default;
  Relay(const Relay&) = delete;
  Relay& operator=(const Relay&) = delete;
  virtual ~Relay() = default;

  // Called once the request stages have passed. Must eventually start a BackendCall.
  virtual void Begin() = 0;
  virtual void OnRequestData(absl::string_view bytes) = 0;
  virtual void OnRequestEnd(HeaderList&& trailers) = 0;
  // Called once, when the response is complete or the client has left. Begin() may not have run.
  // The relay must stop its timers and its additional calls.
  virtual void OnFinished() {}

  // Returns the size of any buffers besides the request body and the response body.
  virtual size_t extra_buffered_bytes() const { return 0; }
  // A relay that reads from several backends opens their flow-control windows itself, and returns
  // the response bytes that occupy them.
  virtual std::optional<size_t> UpdateResponseWindows() { return std::nullopt; }
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_RELAY_H_
