#include "services/tools/ctl/kubernetes/bootstrap_recorder.h"

#include <nlohmann/json.hpp>
#include <string>

#include "common/base/status_macros.h"
#include "services/tools/ctl/kubernetes/control_loop.h"
#include "services/tools/ctl/kubernetes/kubernetes_api.h"

namespace synod::ctl {
namespace {

// Returns OK if the ConfigMap has the key afterward.
absl::Status RecordIfReady(KubernetesApi& api, const std::string& stateful_set,
                           const std::string& config_map) {
  ASSIGN_OR_RETURN(const auto seeds,
                   api.Get(KubernetesApi::kCoreGroup, "configmaps/" + config_map));
  if (KubernetesField(seeds, "/data/allow-bootstrap") == "false") return absl::OkStatus();

  // A pod is ready only with a quorum, so the remaining voters can then join the cluster.
  ASSIGN_OR_RETURN(const auto voters,
                   api.Get(KubernetesApi::kAppsGroup, "statefulsets/" + stateful_set));
  const nlohmann::json ready = KubernetesField(voters, "/status/readyReplicas");
  if (ready.is_null() || ready == 0) return absl::UnavailableError("waiting for a ready pod");

  nlohmann::json patch;
  patch["data"]["allow-bootstrap"] = "false";
  return api.MergePatch(KubernetesApi::kCoreGroup, "configmaps/" + config_map, patch);
}

}  // namespace

ExitCode RecordBootstrap(absl::Span<const char* const> words) {
  return RunControlLoop(
      {.command = "synodctl __record-bootstrap",
       .description = "Records in a ConfigMap that a cluster has been bootstrapped.",
       .list_flag = "clusters=STATEFULSET=CONFIGMAP,...",
       .step = RecordIfReady,
       .done_message = "recorded",
       .idle_interval = absl::Seconds(30)},
      words);
}

}  // namespace synod::ctl
