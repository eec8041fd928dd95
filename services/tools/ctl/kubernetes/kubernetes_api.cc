#include "services/tools/ctl/kubernetes/kubernetes_api.h"

#include <cstddef>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"

namespace synod::ctl {

absl::StatusOr<nlohmann::json> KubernetesApi::Get(absl::string_view group,
                                                  const std::string& object) {
  return Call(group, object, {});
}

absl::Status KubernetesApi::MergePatch(absl::string_view group, const std::string& object,
                                       const nlohmann::json& patch) {
  return Call(group, object, {"PATCH", "application/merge-patch+json", patch.dump()}).status();
}

absl::Status KubernetesApi::Post(absl::string_view group, const std::string& object,
                                 const nlohmann::json& body) {
  return Call(group, object, {"POST", "application/json", body.dump()}).status();
}

absl::StatusOr<nlohmann::json> KubernetesApi::Call(absl::string_view group,
                                                   const std::string& object,
                                                   const Request& request) {
  constexpr size_t kMaxObjectBytes = size_t{4} << 20;
  constexpr long kTimeoutSeconds = 10;

  // The kubelet replaces the token before it expires.
  const std::string token_file = options_.account_dir + "/token";
  const absl::StatusOr<std::string> token = ReadSecretFile(token_file);
  if (!token.ok()) {
    return absl::FailedPreconditionError(absl::StrCat(token_file, " ", token.status().message()));
  }

  const std::string url = absl::StrCat(options_.api_server, group, "/namespaces/",
                                       options_.kubernetes_namespace, "/", object);
  archive::CurlTransfer transfer(curl_.get(), url, options_.account_dir + "/ca.crt",
                                 kMaxObjectBytes);
  transfer.Set(CURLOPT_TIMEOUT, kTimeoutSeconds);
  transfer.Set(CURLOPT_NOPROXY, "*");
  transfer.Append(CURLOPT_HTTPHEADER, "Authorization: Bearer " + *token);
  if (!request.body.empty()) {
    transfer.Set(CURLOPT_CUSTOMREQUEST, request.method);
    transfer.Set(CURLOPT_COPYPOSTFIELDS, request.body.c_str());
    transfer.Append(CURLOPT_HTTPHEADER, "Content-Type: " + request.content_type);
  }

  ASSIGN_OR_RETURN(const archive::CurlTransfer::Result result, transfer.Run());
  if (result.code != CURLE_OK) return absl::UnavailableError(absl::StrCat(url, ": ", result.error));
  absl::StatusOr<nlohmann::json> body(
      absl::in_place, nlohmann::json::parse(result.body, nullptr, /*allow_exceptions=*/false));
  if ((result.http_status == 200 || result.http_status == 201) && body->is_object()) return body;

  const nlohmann::json message = KubernetesField(*body, "/message");
  return absl::Status(
      result.http_status == 404 ? absl::StatusCode::kNotFound : absl::StatusCode::kUnavailable,
      absl::StrCat(url, ": HTTP status ", result.http_status, ": ",
                   message.is_string() ? message.dump() : QuoteValue(result.body)));
}

nlohmann::json KubernetesField(const nlohmann::json& object, const std::string& pointer) {
  const nlohmann::json::json_pointer path(pointer);
  return object.contains(path) ? object.at(path) : nlohmann::json();
}

}  // namespace synod::ctl
