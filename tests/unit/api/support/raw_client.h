// A client that can call any method on the client port, over gRPC or the JSON gateway. Each
// instance has its own connection.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_RAW_CLIENT_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_RAW_CLIENT_H_

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/etcd/methods.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "tests/support/http2/raw_peer.h"

namespace synod::api {

class RawClient {
 public:
  // `token` is sent with every call unless it is empty.
  explicit RawClient(uint16_t port, std::string token = "", test::RawOptions options = {})
      : peer_(test::RawPeer::Connect(port, std::move(options))), token_(std::move(token)) {}

  // Starts a gRPC call and returns its stream ID. `frames` holds the length-prefixed request
  // messages. If `end_stream` is true, the client half-closes the stream after sending them.
  int32_t Start(etcd::Method method, std::string frames, bool end_stream = true,
                test::Headers extra_headers = {}) {
    extra_headers.emplace_back("content-type", "application/grpc");
    return Post(std::string(etcd::GetMethodInfo(method).path), std::move(frames), end_stream,
                extra_headers);
  }
  int32_t StartJson(etcd::Method method, std::string json,
                    const test::Headers& extra_headers = {}) {
    return Post(absl::StrCat("/v3/", etcd::GetMethodInfo(method).gateway_path), std::move(json),
                true, extra_headers);
  }

  // Waits for the call to finish. Returns "OK", or the status as "CODE message".
  std::string AwaitStatus(int32_t stream_id) {
    if (!Await([&] { return stream(stream_id).ended || stream(stream_id).closed; }))
      return "still open";
    const std::string code = Metadata(stream_id, "grpc-status");
    if (code == "0") return "OK";
    return absl::StrCat(code, " ", PercentDecode(Metadata(stream_id, "grpc-message")));
  }

  // Waits until `count` messages have arrived or the call has ended, and returns all messages.
  template <class Message>
  std::vector<Message> AwaitMessages(int32_t stream_id, size_t count) {
    std::vector<Message> messages;
    GrpcMessageReader reader(64 << 20);
    size_t consumed_bytes = 0;
    EXPECT_TRUE(Await([&] {
      const std::string& data = stream(stream_id).data;
      const auto on_message = [&](absl::string_view bytes) {
        EXPECT_TRUE(messages.emplace_back().ParseFromString(std::string(bytes)));
      };
      EXPECT_TRUE(
          reader.Read(data.substr(std::exchange(consumed_bytes, data.size())), on_message).ok());
      return messages.size() >= count || stream(stream_id).ended;
    }));
    return messages;
  }

  // Returns the value of a response header or trailer, or an empty string if it is absent.
  std::string Metadata(int32_t stream_id, absl::string_view name) {
    const std::string trailer = stream(stream_id).Trailer(name);
    return trailer.empty() ? stream(stream_id).Header(name) : trailer;
  }

  bool Await(const std::function<bool()>& done) {
    return test::RunUntil({peer_.get()}, done, absl::Seconds(30));
  }
  test::RawStream& stream(int32_t stream_id) { return peer_->stream(stream_id); }
  test::RawPeer& peer() { return *peer_; }

 private:
  int32_t Post(std::string path, std::string body, bool end_stream,
               const test::Headers& extra_headers) {
    test::Headers headers = {{":method", "POST"},
                             {":scheme", "http"},
                             {":authority", "localhost:2379"},
                             {":path", std::move(path)}};
    if (!token_.empty()) headers.emplace_back("token", token_);
    headers.insert(headers.end(), extra_headers.begin(), extra_headers.end());
    return peer_->Request(headers, std::move(body), end_stream);
  }

  std::unique_ptr<test::RawPeer> peer_;
  std::string token_;
};

// Adds the gRPC length prefix to an encoded message.
inline std::string WithGrpcPrefix(const std::string& message) {
  std::string frame;
  AddGrpcPrefix(message.size(), frame);
  return frame + message;
}

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_RAW_CLIENT_H_
