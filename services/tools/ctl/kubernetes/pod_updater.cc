#include "services/tools/ctl/kubernetes/pod_updater.h"

#include <algorithm>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <ranges>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/kubernetes/control_loop.h"
#include "services/tools/ctl/kubernetes/kubernetes_api.h"

namespace synod::ctl {
namespace {

struct MemberPod {
  std::string name;
  std::string uid{};
  bool is_ready = false;
  // Whether the pod is from an earlier template, and is not being deleted yet.
  bool is_outdated = false;
};

// Kubernetes omits counts that are zero.
int64_t CountField(const nlohmann::json& object, const std::string& pointer) {
  const nlohmann::json count = KubernetesField(object, pointer);
  return count.is_number_integer() ? count.get<int64_t>() : 0;
}

absl::StatusOr<MemberPod> ReadMemberPod(KubernetesApi& api, const std::string& name,
                                        const nlohmann::json& update_revision) {
  const absl::StatusOr<nlohmann::json> pod = api.Get(KubernetesApi::kCoreGroup, "pods/" + name);
  if (absl::IsNotFound(pod.status())) return MemberPod{.name = name};
  RETURN_IF_ERROR(pod.status());

  // A stopping pod can still have the condition Ready.
  const nlohmann::json uid = KubernetesField(*pod, "/metadata/uid");
  if (!uid.is_string() || !KubernetesField(*pod, "/metadata/deletionTimestamp").is_null()) {
    return MemberPod{.name = name};
  }

  const nlohmann::json conditions = KubernetesField(*pod, "/status/conditions");
  const auto says_ready = [](const nlohmann::json& condition) {
    return KubernetesField(condition, "/type") == "Ready" &&
           KubernetesField(condition, "/status") == "True";
  };
  return MemberPod{
      .name = name,
      .uid = uid.get<std::string>(),
      .is_ready = std::any_of(conditions.begin(), conditions.end(), says_ready),
      .is_outdated =
          KubernetesField(*pod, "/metadata/labels/controller-revision-hash") != update_revision};
}

// Unlike a deletion, an eviction respects the disruption budget, which also covers a concurrent
// drain of a machine.
absl::Status EvictMemberPod(KubernetesApi& api, const MemberPod& pod) {
  nlohmann::json eviction;
  eviction["apiVersion"] = "policy/v1";
  eviction["kind"] = "Eviction";
  eviction["metadata"]["name"] = pod.name;
  eviction["deleteOptions"]["preconditions"]["uid"] = pod.uid;  // Spares the pod's successor.
  return api.Post(KubernetesApi::kCoreGroup, absl::StrCat("pods/", pod.name, "/eviction"),
                  eviction);
}

// Evicts at most one pod. Returns OK if all pods are ready and from the newest template.
absl::Status UpdateNextPod(KubernetesApi& api, const std::string& name,
                           const std::string& spec_hash) {
  ASSIGN_OR_RETURN(const auto set, api.Get(KubernetesApi::kAppsGroup, "statefulsets/" + name));

  // An upgrade changes the objects in any order. The hash keeps the new updater from reporting
  // success for the old StatefulSet, and the old updater from rolling out an image that the new one
  // could not start with.
  if (KubernetesField(set, "/metadata/annotations/synod~1spec-hash") != spec_hash) {
    return absl::UnavailableError(
        absl::StrCat("waiting for the StatefulSet with the annotation synod/spec-hash=", spec_hash,
                     "; apply all manifests of the release"));
  }
  if (CountField(set, "/status/observedGeneration") < CountField(set, "/metadata/generation")) {
    return absl::UnavailableError("waiting for Kubernetes to process the StatefulSet");
  }

  // Members beyond the new number may still be part of the quorum.
  const int64_t replicas = CountField(set, "/spec/replicas");
  if (CountField(set, "/status/replicas") > replicas) {
    return absl::UnavailableError("waiting for the pods of removed members to stop");
  }
  if (CountField(set, "/status/updatedReplicas") == replicas &&
      CountField(set, "/status/readyReplicas") == replicas) {
    return absl::OkStatus();
  }

  // The status can lag behind an eviction, so only the pods themselves can permit the next one.
  std::vector<MemberPod> pods;
  std::vector<std::string> unready;
  for (int64_t ordinal = 0; ordinal < replicas; ++ordinal) {
    ASSIGN_OR_RETURN(const MemberPod pod,
                     ReadMemberPod(api, absl::StrCat(name, "-", ordinal),
                                   KubernetesField(set, "/status/updateRevision")));
    if (!pod.is_ready) unready.push_back(pod.name);
    pods.push_back(pod);
  }

  for (const MemberPod& pod : std::views::reverse(pods)) {
    const bool others_are_ready = unready.size() == (pod.is_ready ? 0U : 1U);
    if (pod.is_outdated && others_are_ready) {
      RETURN_IF_ERROR(EvictMemberPod(api, pod));
      return absl::UnavailableError(absl::StrCat("replacing ", pod.name));
    }
  }

  if (unready.empty()) return absl::OkStatus();
  const bool is_blocked = std::ranges::any_of(
      pods, [](const MemberPod& pod) { return pod.is_outdated && !pod.is_ready; });
  return absl::UnavailableError(absl::StrCat(
      "waiting for ", absl::StrJoin(unready, ", "), " to become ready",
      is_blocked ? "; delete the pods that cannot become ready without the update" : ""));
}

}  // namespace

ExitCode UpdatePods(absl::Span<const char* const> words) {
  return RunControlLoop({.command = "synodctl __update-pods",
                         .description = "Replaces the members' outdated pods one at a time.",
                         .list_flag = "stateful-sets=NAME=HASH,...",
                         .step = UpdateNextPod,
                         .done_message = "all pods are up to date and ready",
                         .idle_interval = absl::Seconds(5)},
                        words);
}

}  // namespace synod::ctl
