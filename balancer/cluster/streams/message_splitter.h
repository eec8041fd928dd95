// Splits one direction of a gRPC stream into messages, and forwards or drops each message whole.
//
// A receiver that has only whole messages can continue on another stream. The splitter therefore
// holds an incomplete message, and also a run of messages that belong together. If the caller
// cannot afford the memory, it calls Release(), and the rest of the run passes through as it
// arrives.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md, Length-Prefixed-Message.
// Not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_MESSAGE_SPLITTER_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_MESSAGE_SPLITTER_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/delivered_prefix.h"

namespace synod::balancer {

enum class MessageAction : uint8_t {
  kForward,  // Forward the message and any held messages before it.
  kHold,     // The message belongs together with the next one.
  kDrop,
};

class MessageSplitter {
 public:
  // Called once per message. If `is_complete` is false, `message` is only the beginning of the
  // message, and the message cannot be dropped. That happens after Release(). It also happens if
  // the message is compressed, in which case `message` is empty.
  using Visitor = absl::FunctionRef<MessageAction(absl::string_view message, bool is_complete)>;

  // Release() keeps holding an incomplete message until this much of it has arrived.
  static constexpr size_t kMinReleasedBytes = 1 << 10;

  // Consumes `bytes` and appends the bytes to forward to `output`.
  void Add(absl::string_view bytes, Visitor visit, std::string& output);

  // Appends the held bytes to `output`.
  void Release(Visitor visit, std::string& output);

  // Appends all held bytes to `output` without visiting them. Use it when the stream ends.
  void Finish(std::string& output);

  // Returns true if the output so far consists of whole messages and whole runs.
  bool is_at_boundary() const { return unheld_bytes_ == 0 && !is_run_released_; }

  // Returns the output since the last boundary. Precondition: !is_at_boundary().
  DeliveredPrefix& released() { return *released_; }
  // Discards the held bytes, so that a replay can continue where the output ends. Precondition:
  // !is_at_boundary().
  void BeginReplay();

  size_t held_bytes() const { return run_.size() + partial_frame_.size(); }

 private:
  // `frame` starts with the length prefix and may be incomplete.
  void HandleFrame(absl::string_view frame, Visitor visit, std::string& output);

  // Records `bytes`, the latest output, unless they end at a boundary.
  void TrackOutput(absl::string_view bytes);

  std::unique_ptr<DeliveredPrefix> released_;
  std::string run_;            // Frames for which the visitor returned kHold.
  std::string partial_frame_;  // The beginning of the next frame.
  size_t unheld_bytes_ = 0;    // Remaining bytes of a frame whose beginning has been forwarded.
  bool is_run_released_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_MESSAGE_SPLITTER_H_
