#include "services/tools/ctl/kubernetes/bootstrap_recorder.h"

#include <iostream>
#include <map>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/flags.h"
#include "common/config/user_file.h"
#include "common/process/stop_signals.h"
#include "services/tools/archive/curl_transfer.h"

namespace synod::ctl {
namespace {

struct RecorderOptions {
  std::string api_server = "https://kubernetes.default.svc";
  std::string account_dir = "/var/run/secrets/kubernetes.io/serviceaccount";
  std::string kubernetes_namespace;
  std::string clusters;
  bool once = false;
};

// Returns an object of the namespace, after applying `merge_patch` to it unless that is empty.
absl::StatusOr<nlohmann::json> CallKubernetes(const RecorderOptions& options,
                                              absl::string_view group, const std::string& object,
                                              const std::string& merge_patch = "") {
  constexpr size_t kMaxObjectBytes = size_t{4} << 20;
  constexpr long kTimeoutSeconds = 10;

  // The kubelet replaces the token before it expires.
  const std::string token_file = options.account_dir + "/token";
  const absl::StatusOr<std::string> token = ReadSecretFile(token_file);
  if (!token.ok()) {
    return absl::FailedPreconditionError(absl::StrCat(token_file, " ", token.status().message()));
  }

  const archive::CurlHandle curl = archive::NewCurlHandle();
  const std::string url = absl::StrCat(options.api_server, group, "/namespaces/",
                                       options.kubernetes_namespace, "/", object);
  archive::CurlTransfer transfer(curl.get(), url, options.account_dir + "/ca.crt", kMaxObjectBytes);
  transfer.Set(CURLOPT_TIMEOUT, kTimeoutSeconds);
  transfer.Set(CURLOPT_NOPROXY, "*");
  transfer.Append(CURLOPT_HTTPHEADER, "Authorization: Bearer " + *token);
  if (!merge_patch.empty()) {
    transfer.Set(CURLOPT_CUSTOMREQUEST, "PATCH");
    transfer.Set(CURLOPT_COPYPOSTFIELDS, merge_patch.c_str());
    transfer.Append(CURLOPT_HTTPHEADER, "Content-Type: application/merge-patch+json");
  }

  ASSIGN_OR_RETURN(const archive::CurlTransfer::Result result, transfer.Run());
  if (result.code != CURLE_OK) return absl::UnavailableError(absl::StrCat(url, ": ", result.error));
  absl::StatusOr<nlohmann::json> body(
      absl::in_place, nlohmann::json::parse(result.body, nullptr, /*allow_exceptions=*/false));
  if (result.http_status == 200 && body->is_object()) return body;
  return absl::UnavailableError(
      absl::StrCat(url, ": HTTP status ", result.http_status, ": ", QuoteValue(result.body)));
}

// Returns OK if the ConfigMap has the key afterward.
absl::Status RecordIfReady(const RecorderOptions& options, const std::string& stateful_set,
                           const std::string& config_map) {
  const nlohmann::json::json_pointer key("/data/allow-bootstrap");
  ASSIGN_OR_RETURN(const auto seeds,
                   CallKubernetes(options, "/api/v1", "configmaps/" + config_map));
  if (seeds.contains(key) && seeds.at(key) == "false") return absl::OkStatus();

  // A pod is ready only with a quorum, so the remaining voters can then join the cluster.
  const nlohmann::json::json_pointer ready("/status/readyReplicas");
  ASSIGN_OR_RETURN(const auto voters,
                   CallKubernetes(options, "/apis/apps/v1", "statefulsets/" + stateful_set));
  if (!voters.contains(ready) || voters.at(ready) == 0) {
    return absl::UnavailableError("waiting for a ready pod");
  }

  nlohmann::json patch;
  patch[key] = "false";
  return CallKubernetes(options, "/api/v1", "configmaps/" + config_map, patch.dump()).status();
}

}  // namespace

ExitCode RecordBootstrap(absl::Span<const char* const> words) {
  RecorderOptions options;
  Flags flags("synodctl __record-bootstrap", /*environment_prefix=*/"",
              "Records in a ConfigMap that a cluster has been bootstrapped.");
  flags.Add("api-server=URL", &options.api_server, "Address of the Kubernetes API");
  flags.Add("account-dir=DIR", &options.account_dir, "Directory with the files token and ca.crt");
  flags.Add("namespace=NAME", &options.kubernetes_namespace, "Namespace of the clusters");
  flags.Add("clusters=STATEFULSET=CONFIGMAP,...", &options.clusters, "Clusters to record");
  flags.Add("once", &options.once,
            "Exit when all clusters are recorded, instead of restoring keys that get lost");
  const auto outcome =
      flags.Parse(static_cast<int>(words.size()), words.data(), /*environment=*/{});
  if (!outcome.ok()) return Session::FailUsage(outcome.status().message());
  if (*outcome != FlagsOutcome::kRun) return kOk;

  StopSignals& signals = StopSignals::Install("synodctl");
  signals.SetGracePeriod(absl::Seconds(1));
  std::map<std::string, absl::Status> printed;
  while (true) {
    bool is_complete = true;
    for (const std::string& cluster : SplitList(options.clusters)) {
      const auto [stateful_set, config_map] = SplitAssignment(cluster);
      const absl::Status status = RecordIfReady(options, stateful_set, config_map);
      is_complete = is_complete && status.ok();
      if (!printed.contains(cluster) || printed[cluster] != status) {
        std::cerr << stateful_set << ": " << (status.ok() ? "recorded" : status.message()) << "\n";
      }
      printed[cluster] = status;
    }
    if (is_complete && options.once) return kOk;
    if (signals.Wait(absl::Seconds(is_complete ? 30 : 1)) == StopSignals::Request::kStop) {
      return options.once ? kError : kOk;
    }
  }
}

}  // namespace synod::ctl
