// Fuzzes the balancer's resumption of Watch, LeaseKeepAlive and Observe streams. Requests must
// reach the node unchanged, a stream must be resumable only between messages, and the result must
// not depend on how the bytes are split into chunks.
#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/election.pb.h"
#include "etcd/lease.pb.h"
#include "etcd/watch.pb.h"
#include "google/protobuf/text_format.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace resumable_streams {

using balancer::ResumableStream;

constexpr std::array kMethods = {etcd::Method::kWatch, etcd::Method::kLeaseKeepAlive,
                                 etcd::Method::kObserve};

// Near kMaxRequestBytes, the chunk size determines whether a request is recorded.
constexpr size_t kMaxScriptBytes = ResumableStream::kMaxRequestBytes / 4;

// A step of a script consists of an operation byte, a length byte and a payload.
enum Operation : uint8_t {
  kRequest,  // The payload is a message, to which a length prefix is added.
  kResponse,
  kRequestBytes,  // The payload is used as it is.
  kResponseBytes,
  kRestart,
  kRelease,
  kOperationCount,
};

bool ConsistsOfWholeFrames(absl::string_view bytes) {
  while (bytes.size() >= kGrpcPrefixBytes) {
    size_t length = 0;
    for (const char byte : bytes.substr(1, kGrpcPrefixBytes - 1))
      length = length << 8 | static_cast<uint8_t>(byte);
    if (bytes.size() - kGrpcPrefixBytes < length) return false;
    bytes.remove_prefix(kGrpcPrefixBytes + length);
  }
  return bytes.empty();
}

// Returns everything that the stream sent to the client or sent when it restarted.
std::string RunScript(etcd::Method method, absl::string_view script, size_t chunk_size) {
  ResumableStream stream(method);
  HeaderList headers;
  std::string restarts = stream.Restart(headers);
  std::string from_client, to_node, to_client;
  for (bool ok = true; ok && script.size() >= 2;) {
    const int operation = static_cast<uint8_t>(script[0]) % kOperationCount;
    const absl::string_view payload = script.substr(2, static_cast<uint8_t>(script[1]));
    script.remove_prefix(2 + payload.size());
    std::string bytes;
    if (operation == kRequest || operation == kResponse) AddGrpcPrefix(payload.size(), bytes);
    absl::StrAppend(&bytes, payload);
    if (operation == kRequest || operation == kRequestBytes) {
      from_client += bytes;
      for (size_t offset = 0; offset < bytes.size(); offset += chunk_size)
        stream.OnRequestBytes(bytes.substr(offset, chunk_size), to_node);
    } else if (operation == kResponse || operation == kResponseBytes) {
      for (size_t offset = 0; offset < bytes.size(); offset += chunk_size)
        ok = stream.OnResponseBytes(bytes.substr(offset, chunk_size), to_client).ok();
    } else if (operation == kRelease) {
      stream.ReleaseResponse(to_client);
    } else if (stream.can_resume()) {
      const std::string requests = stream.Restart(headers);
      SYNOD_CHECK(ConsistsOfWholeFrames(requests) && ConsistsOfWholeFrames(to_client));
      absl::StrAppend(&restarts, headers.Get(etcd::kResumeWatchKey),
                      headers.Get(etcd::kResumeRevisionKey), requests);
    }
    SYNOD_CHECK(stream.state_bytes() <= 100 * kMaxScriptBytes);  // Detects an underflow.
  }
  stream.OnRequestEnd(to_node);
  SYNOD_CHECK(to_node == from_client);
  return restarts + to_client;
}

// The first byte selects the method and the chunk size.
void Run(absl::string_view input) {
  if (input.empty()) return;
  const auto choice = static_cast<uint8_t>(input.front());
  const etcd::Method method = kMethods[choice % kMethods.size()];
  const absl::string_view script = input.substr(1, kMaxScriptBytes);
  SYNOD_CHECK(RunScript(method, script, 1 + choice / kMethods.size()) ==
              RunScript(method, script, kMaxScriptBytes));
}

std::string Step(Operation operation, const std::string& payload = "") {
  return std::string{static_cast<char>(operation), static_cast<char>(payload.size())} + payload;
}

template <class Message>
std::string MessageStep(Operation operation, const std::string& text) {
  Message message;
  SYNOD_CHECK(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
  return Step(operation, message.SerializeAsString());
}

std::vector<std::string> Seeds() {
  const auto request = [](const std::string& text) {
    return MessageStep<etcdserverpb::WatchRequest>(kRequest, text);
  };
  const auto response = [](const std::string& text) {
    return MessageStep<etcdserverpb::WatchResponse>(kResponse, "header { revision: 9 } " + text);
  };
  const std::string restart = Step(kRestart);
  const std::string watcher =
      std::string(1, '\0') + request("create_request { key: 'a' }") + response("created: true");
  const std::string renewal = MessageStep<etcdserverpb::LeaseKeepAliveRequest>(kRequest, "ID: 1");
  const std::string leader = MessageStep<v3electionpb::LeaderResponse>(
      kResponse, "header { revision: 9 } kv { key: 'e/1' mod_revision: 8 }");
  std::string long_response = Step(kResponseBytes, std::string("\0\0\0\x04\x02\x5a\xff\x07", 8));
  for (int i = 0; i < 4; ++i) long_response += Step(kResponseBytes, std::string(255, 'x'));
  return {
      watcher + response("fragment: true events {}") + Step(kRelease) + response("events {}") +
          response("watch_id: -1 fragment: true") + restart + response("created: true") + restart,
      watcher + request("cancel_request {}") + request("progress_request {}") + restart +
          response("created: true") + response("canceled: true") + response("watch_id: -1") +
          restart,
      watcher + long_response + Step(kRelease) + restart + Step(kResponseBytes, "xxx") + restart,
      "\1" + renewal + renewal + Step(kResponse) + restart + Step(kRequestBytes, "x"),
      "\2" + MessageStep<v3electionpb::LeaderRequest>(kRequest, "name: 'e'") + leader + restart +
          leader,
  };
}

}  // namespace resumable_streams

const Target kResumableStreams{"resumable_streams", resumable_streams::Run,
                               resumable_streams::Seeds};

}  // namespace synod::fuzz
