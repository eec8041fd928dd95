// A client for the objects of one Kubernetes namespace, which authenticates as a service account.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_KUBERNETES_API_H_
#define SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_KUBERNETES_API_H_

#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/tools/archive/curl_transfer.h"

namespace synod::ctl {

class KubernetesApi {
 public:
  struct Options {
    std::string api_server = "https://kubernetes.default.svc";
    std::string account_dir = "/var/run/secrets/kubernetes.io/serviceaccount";
    std::string kubernetes_namespace;
  };

  static constexpr absl::string_view kCoreGroup = "/api/v1";
  static constexpr absl::string_view kAppsGroup = "/apis/apps/v1";

  explicit KubernetesApi(Options options) : options_(std::move(options)) {}

  // `object` is a path within the namespace, such as "pods/NAME". All calls return NotFound if the
  // object does not exist, and block for at most ten seconds.
  absl::StatusOr<nlohmann::json> Get(absl::string_view group, const std::string& object);
  absl::Status MergePatch(absl::string_view group, const std::string& object,
                          const nlohmann::json& patch);
  absl::Status Post(absl::string_view group, const std::string& object, const nlohmann::json& body);

 private:
  struct Request {
    const char* method = "GET";
    std::string content_type;
    std::string body;
  };

  absl::StatusOr<nlohmann::json> Call(absl::string_view group, const std::string& object,
                                      const Request& request);

  const Options options_;
  const archive::CurlHandle curl_ = archive::NewCurlHandle();
};

// Returns the value at a JSON pointer such as "/status/replicas", or null if there is none.
nlohmann::json KubernetesField(const nlohmann::json& object, const std::string& pointer);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_KUBERNETES_API_H_
