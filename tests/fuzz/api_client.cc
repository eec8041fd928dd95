#include "tests/fuzz/api_client.h"

#include <google/protobuf/util/json_util.h>

#include <filesystem>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/etcd/methods.h"
#include "common/grpc/message_reader.h"
#include "services/sharding/calls/attachment.h"
#include "tests/fuzz/request_generator.h"

namespace synod::fuzz {
namespace {

using Outcome = ApiResult::Outcome;

std::vector<ApiMethod> ListApiMethods() {
  std::vector<ApiMethod> methods;
  for (const etcd::MethodInfo& info : etcd::AllMethods()) {
    if (!absl::StartsWith(info.path, "/etcdserverpb.") && !absl::StartsWith(info.path, "/v3")) {
      continue;
    }
    const auto* descriptor = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
        absl::StrReplaceAll(info.path.substr(1), {{"/", "."}}));
    SYNOD_CHECK(descriptor != nullptr) << info.path;
    methods.push_back({descriptor, std::string(info.path),
                       info.gateway_path.empty() ? "" : absl::StrCat("/v3/", info.gateway_path)});
  }
  return methods;
}

std::string EncodeBody(const ApiCall& call) {
  std::string body;
  for (const auto& request : call.requests) {
    std::string json;
    if (call.use_json)
      SYNOD_CHECK(google::protobuf::util::MessageToJsonString(*request, &json).ok());
    body += call.use_json ? json : GrpcFrame(*request);
  }
  return body;
}

void ParseGrpcResult(const test::RawStream& stream, ApiResult& result) {
  constexpr size_t kPrefixBytes = 5;
  for (absl::string_view rest = stream.data; rest.size() >= kPrefixBytes;) {
    size_t size = 0;
    for (const char byte : rest.substr(1, 4)) size = size << 8 | static_cast<uint8_t>(byte);
    if (rest.size() < kPrefixBytes + size) break;
    result.responses.emplace_back(rest.substr(kPrefixBytes, size));
    rest.remove_prefix(kPrefixBytes + size);
  }
  if (!stream.ended) return;
  const std::string code = stream.Header("grpc-status") + stream.Trailer("grpc-status");
  SYNOD_CHECK(!code.empty()) << "the call ended without a status";
  if (code == "0") return;  // 0 is OK. Below, 4 is DEADLINE_EXCEEDED and 14 is UNAVAILABLE.
  result.outcome = code == "4" || code == "14" ? Outcome::kUnknown : Outcome::kRejected;
  result.error = stream.Header("grpc-message") + stream.Trailer("grpc-message");
}

void ParseJsonResult(const ApiMethod& method, const test::RawStream& stream, ApiResult& result) {
  if (!stream.has_headers) return;
  const std::string status = stream.Header(":status");
  if (status != "200") {
    result.outcome = status == "503" || status == "504" ? Outcome::kUnknown : Outcome::kRejected;
    result.error = stream.data;
    return;
  }
  std::vector<absl::string_view> lines = absl::StrSplit(stream.data, '\n');
  // Drop the last line if it is incomplete or empty.
  if (!stream.ended || lines.back().empty()) lines.pop_back();
  for (absl::string_view line : lines) {
    if (method.descriptor->server_streaming() &&
        !(absl::ConsumePrefix(&line, R"({"result":)") && absl::ConsumeSuffix(&line, "}"))) {
      result.outcome = Outcome::kUnknown;
      result.error = std::string(line);
      return;
    }
    const auto response = NewMessage(*method.descriptor->output_type());
    SYNOD_CHECK(google::protobuf::util::JsonStringToMessage(std::string(line), response.get()).ok())
        << "malformed response to " << method.json_path << ": " << line;
    result.responses.push_back(response->SerializeAsString());
  }
}

}  // namespace

const std::vector<ApiMethod>& ApiMethods() {
  static const auto& methods = *new std::vector<ApiMethod>(ListApiMethods());
  return methods;
}

bool ApiMethod::may_block() const {
  const absl::string_view name = descriptor->name();
  return name == "Lock" || name == "Campaign" || name == "Observe";
}

const ApiMethod& FindApiMethod(absl::string_view name) {
  const auto found = absl::c_find_if(
      ApiMethods(), [name](const ApiMethod& method) { return method.descriptor->name() == name; });
  SYNOD_CHECK(found != ApiMethods().end()) << name;
  return *found;
}

ApiClient::ApiClient() {
  api::ClientServerOptions options;
  options.listen = {"127.0.0.1:0"};
  options.password_cost = api::kMinPasswordCost;
  options.backups.dir = std::filesystem::temp_directory_path();
  auto server = api::ClientServer::Start(std::move(options), &node_, sharding::NewShardedCalls);
  SYNOD_CHECK(server.ok()) << server.status();
  server_ = *std::move(server);
  connection_ = test::RawPeer::Connect(server_->ports().front());
}

// Closing with a TCP reset avoids TIME_WAIT, so a long run does not exhaust the ephemeral ports.
ApiClient::~ApiClient() {
  connection_->Close(/*abort=*/true);
}

int32_t ApiClient::Send(const ApiCall& call) {
  test::Headers headers = {
      {":method", "POST"},
      {":scheme", "http"},
      {":path", call.use_json ? call.method->json_path : call.method->grpc_path},
      {":authority", "localhost"},
      {"content-type", call.use_json ? "application/json" : "application/grpc"}};
  if (!call.token.empty())
    headers.emplace_back(call.use_json ? "authorization" : "token", call.token);
  headers.insert(headers.end(), call.metadata.begin(), call.metadata.end());
  const bool is_watch = call.method->descriptor->name() == "Watch";
  const int32_t stream_id = connection_->Request(headers, EncodeBody(call), /*end=*/!is_watch);
  const test::RawStream& stream = connection_->stream(stream_id);
  const auto has_responded = [&] { return stream.ended || (is_watch && !stream.data.empty()); };
  const bool is_blocking = call.method->may_block();
  test::RunUntil({connection_.get()}, has_responded,
                 is_blocking ? absl::Milliseconds(10) : absl::Seconds(9));
  SYNOD_CHECK(is_blocking || has_responded()) << "no response to " << call.method->grpc_path;
  return stream_id;
}

ApiResult ApiClient::GetResult(const ApiCall& call, int32_t stream_id) {
  const test::RawStream& stream = connection_->stream(stream_id);
  ApiResult result{.ended = stream.ended};
  call.use_json ? ParseJsonResult(*call.method, stream, result) : ParseGrpcResult(stream, result);
  return result;
}

}  // namespace synod::fuzz
