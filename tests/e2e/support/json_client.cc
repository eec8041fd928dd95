#include "tests/e2e/support/json_client.h"

#include <curl/curl.h>
#include <google/protobuf/util/json_util.h>

#include <functional>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::e2e {
namespace {

namespace json_util = google::protobuf::util;

// Returns false to end the transfer.
using BodyConsumer = std::function<bool(absl::string_view bytes)>;

size_t ConsumeBody(char* data, size_t, size_t size, void* consumer) {
  return (*static_cast<BodyConsumer*>(consumer))({data, size}) ? size : 0;
}

// A stream wraps each object in "result" or "error".
grpc::Status ParseGatewayObject(const nlohmann::json& object, google::protobuf::Message& response) {
  const bool is_wrapped_error = object.contains("error") && object["error"].is_object();
  const nlohmann::json& error = is_wrapped_error ? object["error"] : object;
  if (error.contains("code"))
    return {error["code"].get<grpc::StatusCode>(), error.value("message", "")};
  response.Clear();
  SYNOD_CHECK(
      json_util::JsonStringToMessage(object.value("result", object).dump(), &response).ok());
  return grpc::Status::OK;
}

}  // namespace

JsonClient::JsonClient(Endpoint endpoint)
    : endpoint_(std::move(endpoint)), curl_(curl_easy_init(), curl_easy_cleanup) {
  curl_easy_setopt(curl_.get(), CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl_.get(), CURLOPT_NOPROXY, "*");
  curl_easy_setopt(curl_.get(), CURLOPT_WRITEFUNCTION, ConsumeBody);
  const Credentials& files = endpoint_.credentials;
  if (files.ca_file.empty()) return;
  curl_easy_setopt(curl_.get(), CURLOPT_CAINFO, files.ca_file.c_str());
  curl_easy_setopt(curl_.get(), CURLOPT_SSLCERT, files.cert_file.c_str());
  curl_easy_setopt(curl_.get(), CURLOPT_SSLKEY, files.key_file.c_str());
}

grpc::Status JsonClient::Call(const std::string& path, const google::protobuf::Message& request,
                              absl::Duration timeout, google::protobuf::Message* response) {
  return Stream(path, request, timeout, response, [] { return true; });
}

grpc::Status JsonClient::Stream(const std::string& path, const google::protobuf::Message& request,
                                absl::Duration timeout, google::protobuf::Message* response,
                                absl::FunctionRef<bool()> on_response) {
  if (!token_.empty() || endpoint_.credentials.user.empty()) {
    grpc::Status status = Post(path, request, timeout, response, on_response);
    if (status.error_code() != grpc::StatusCode::UNAUTHENTICATED) return status;
  }
  const grpc::Status login = LogIn(timeout);
  return login.ok() ? Post(path, request, timeout, response, on_response) : login;
}

grpc::Status JsonClient::LogIn(absl::Duration timeout) {
  token_.clear();
  etcdserverpb::AuthenticateRequest request;
  request.set_name(endpoint_.credentials.user);
  request.set_password(endpoint_.credentials.password);
  etcdserverpb::AuthenticateResponse response;
  grpc::Status status =
      Post("/v3/auth/authenticate", request, timeout, &response, [] { return true; });
  token_ = response.token();
  return status;
}

grpc::Status JsonClient::Post(const std::string& path, const google::protobuf::Message& request,
                              absl::Duration timeout, google::protobuf::Message* response,
                              absl::FunctionRef<bool()> on_response) {
  json_util::JsonPrintOptions print_options;
  print_options.preserve_proto_field_names = true;
  std::string body;
  SYNOD_CHECK(json_util::MessageToJsonString(request, &body, print_options).ok());

  grpc::Status status(grpc::StatusCode::UNAVAILABLE, "no response");
  std::string unparsed;
  const auto parse = [&](absl::string_view text) {
    const auto object = nlohmann::json::parse(text, /*cb=*/nullptr, /*allow_exceptions=*/false);
    if (!object.is_object()) return true;
    status = ParseGatewayObject(object, *response);
    return status.ok() && on_response();
  };
  BodyConsumer consumer = [&](absl::string_view bytes) {
    absl::StrAppend(&unparsed, bytes);
    for (size_t end = 0; (end = unparsed.find('\n')) != std::string::npos;) {
      const std::string line = unparsed.substr(0, end);
      unparsed.erase(0, end + 1);
      if (!parse(line)) return false;
    }
    return true;
  };

  const std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(
      curl_slist_append(nullptr, ("Authorization: " + token_).c_str()), curl_slist_free_all);
  const char* const scheme = endpoint_.credentials.ca_file.empty() ? "http://" : "https://";
  curl_easy_setopt(curl_.get(), CURLOPT_URL, absl::StrCat(scheme, endpoint_.address, path).c_str());
  curl_easy_setopt(curl_.get(), CURLOPT_HTTPHEADER, headers.get());
  curl_easy_setopt(curl_.get(), CURLOPT_POSTFIELDS, body.c_str());
  curl_easy_setopt(curl_.get(), CURLOPT_TIMEOUT_MS, absl::ToInt64Milliseconds(timeout));
  curl_easy_setopt(curl_.get(), CURLOPT_WRITEDATA, &consumer);
  const CURLcode result = curl_easy_perform(curl_.get());
  if (result == CURLE_OK) parse(unparsed);  // A unary response has no final newline.
  if (result == CURLE_OK || result == CURLE_WRITE_ERROR) return status;
  return {grpc::StatusCode::UNAVAILABLE, curl_easy_strerror(result)};
}

}  // namespace synod::e2e
