// Renders deploy/kubernetes with `kubectl kustomize` and checks invariants of the manifests.
// `kubectl label --local` converts the rendered YAML to JSON without contacting a server. The
// manifests are generated from the Helm chart, so these tests also cover its default values.
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "nlohmann/json.hpp"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod {
namespace {

using ::nlohmann::json;
using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::SizeIs;

testing::ProcessResult RunKubectl(std::vector<std::string> argv, std::string input = "") {
  return testing::RunToCompletion(
      {.argv = std::move(argv), .environment = {{"KUBECONFIG", "/dev/null"}}, .input = input},
      absl::Seconds(30));
}

// Parses kubectl's output, which is a sequence of pretty-printed JSON objects.
std::vector<json> ParseObjects(const std::string& text) {
  std::vector<json> objects;
  size_t start = 0;
  while ((start = text.find('{', start)) != std::string::npos) {
    const size_t end = text.find("\n}\n", start);
    if (end == std::string::npos) break;
    objects.push_back(json::parse(text.substr(start, end + 2 - start)));
    start = end + 3;
  }
  return objects;
}

class KubernetesTest : public ::testing::Test {
 protected:
  static void SetUpTestSuite() {
    const std::string kubectl = testing::FindProgram("kubectl");
    ASSERT_NE(kubectl, "") << "kubectl is missing: run deploy/packages.sh full";
    const auto kustomize_result =
        RunKubectl({kubectl, "kustomize", SYNOD_SOURCE_DIR "/deploy/kubernetes"});
    ASSERT_EQ(kustomize_result.exit_code, 0) << kustomize_result.error;
    const auto json_result = RunKubectl(
        {kubectl, "label", "--local", "-f", "-", "synod-test=1", "-o", "json", "--dry-run=client"},
        kustomize_result.output);
    ASSERT_EQ(json_result.exit_code, 0) << json_result.error;
    for (json& object : ParseObjects(json_result.output)) {
      const std::string kind = object["kind"];
      const std::string name = object["metadata"]["name"];
      objects_[kind + "/" + name] = std::move(object);
    }
  }

  void SetUp() override { ASSERT_FALSE(objects_.empty()); }

  static const json& GetObject(std::string_view name) {
    static const json null_object;
    const auto found = objects_.find(std::string(name));
    EXPECT_NE(found, objects_.end()) << name;
    return found == objects_.end() ? null_object : found->second;
  }

  static const json& PodSpecOf(std::string_view workload) {
    return GetObject(workload)["spec"]["template"]["spec"];
  }

  static json PodLabelsOf(const std::string& workload) {
    return GetObject(workload)["spec"]["template"]["metadata"]["labels"];
  }

  inline static std::map<std::string, json> objects_;
};

const char* const kWorkloads[] = {"StatefulSet/synod-node", "Deployment/synod-balancer"};

std::string FlagValueOf(const json& container, const std::string& flag) {
  for (const json& argument : container["args"]) {
    const std::string text = argument;
    if (absl::StartsWith(text, flag + "=")) return text.substr(flag.size() + 1);
  }
  return "";
}

TEST_F(KubernetesTest, AllObjectsAreInRestrictedNamespace) {
  EXPECT_EQ(
      GetObject("Namespace/synod")["metadata"]["labels"]["pod-security.kubernetes.io/enforce"],
      "restricted");
  for (const auto& [name, object] : objects_) {
    if (name == "Namespace/synod") continue;
    EXPECT_EQ(object["metadata"]["namespace"], "synod") << name;
  }
}

TEST_F(KubernetesTest, PodsAreUnprivilegedWithReadOnlyRootFilesystem) {
  for (const char* workload : kWorkloads) {
    const json& pod = PodSpecOf(workload);
    EXPECT_EQ(pod["securityContext"]["runAsNonRoot"], true) << workload;
    EXPECT_GT(pod["securityContext"]["runAsUser"], 0) << workload;
    EXPECT_EQ(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault") << workload;
    EXPECT_EQ(pod["automountServiceAccountToken"], false) << workload;
    ASSERT_FALSE(pod["containers"].empty());
    for (const json& container : pod["containers"]) {
      const json& context = container["securityContext"];
      EXPECT_EQ(context["allowPrivilegeEscalation"], false) << workload;
      EXPECT_EQ(context["readOnlyRootFilesystem"], true) << workload;
      EXPECT_EQ(context["capabilities"]["drop"], json::array({"ALL"})) << workload;
      EXPECT_FALSE(container["resources"]["limits"]["memory"].is_null()) << workload;
    }
  }
}

// If enableServiceLinks is true, Kubernetes injects environment variables such as
// SYNOD_NODE_SERVICE_HOST. Synod's programs read their settings from SYNOD_* variables, so they
// would treat the injected variables as unknown settings.
TEST_F(KubernetesTest, ServiceLinksAreDisabled) {
  for (const char* workload : kWorkloads) {
    EXPECT_EQ(PodSpecOf(workload)["enableServiceLinks"], false) << workload;
  }
}

TEST_F(KubernetesTest, ContainersHaveStartupLivenessAndReadinessProbes) {
  for (const char* workload : kWorkloads) {
    for (const json& container : PodSpecOf(workload)["containers"]) {
      for (const char* probe : {"startupProbe", "livenessProbe", "readinessProbe"}) {
        EXPECT_THAT(container[probe]["httpGet"]["port"].get<std::string>(), HasSubstr("http-"))
            << workload << " " << probe;
      }
      EXPECT_NE(container["livenessProbe"]["httpGet"]["path"],
                container["readinessProbe"]["httpGet"]["path"])
          << workload << ": quorum loss must not cause a pod restart";
    }
  }
}

// Kubernetes takes some time to remove a terminating pod from its service, so the pod must keep
// accepting connections in the meantime.
TEST_F(KubernetesTest, BalancersKeepServingUntilRemovedFromService) {
  const json& pod = PodSpecOf("Deployment/synod-balancer");
  const int delay = pod["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"];
  EXPECT_GE(delay, 3);
  EXPECT_LT(delay + 13, pod["terminationGracePeriodSeconds"])
      << "the grace period must leave time to drain connections";
}

TEST_F(KubernetesTest, RollingUpdateWaitsAfterEachPodWithoutMinReadySeconds) {
  const json& probe = PodSpecOf("StatefulSet/synod-node")["containers"][0]["readinessProbe"];
  EXPECT_GE((probe.value("successThreshold", 1) - 1) * probe["periodSeconds"].get<int>(), 5);
}

// Cached DNS records of pod addresses would separate members that restart in quick succession.
TEST_F(KubernetesTest, UpToFiveVotersHaveStableAddressesBeforeTheyAreReady) {
  EXPECT_EQ(GetObject("StatefulSet/synod-node")["spec"]["podManagementPolicy"], "Parallel");
  EXPECT_EQ(FlagValueOf(PodSpecOf("StatefulSet/synod-node")["containers"][0],
                        "--initial-advertise-peer-urls"),
            "http://$(POD_NAME).$(POD_NAMESPACE).svc:2380");
  for (int i = 0; i < 5; ++i) {
    const std::string pod = absl::StrCat("synod-node-", i);
    const json& service = GetObject("Service/" + pod)["spec"];
    EXPECT_FALSE(service.contains("clusterIP")) << pod;
    EXPECT_EQ(service["publishNotReadyAddresses"], true) << pod;
    EXPECT_EQ(service["selector"]["statefulset.kubernetes.io/pod-name"], pod);
  }
}

TEST_F(KubernetesTest, InitialClusterMatchesReplicas) {
  const json& stateful_set = GetObject("StatefulSet/synod-node")["spec"];
  std::vector<std::string> expected_members;
  for (int i = 0; i < stateful_set["replicas"].get<int>(); ++i) {
    const std::string name = absl::StrCat("synod-node-", i);
    expected_members.push_back(absl::StrCat(name, "=http://", name, ".synod.svc:2380"));
  }
  const std::string members = GetObject("ConfigMap/synod-seeds")["data"]["initial-cluster"];
  EXPECT_THAT(std::vector<std::string>(absl::StrSplit(members, ',')),
              ::testing::ElementsAreArray(expected_members));
}

// A pod with an empty volume, whether new or replaced, must join instead of bootstrapping a
// cluster.
TEST_F(KubernetesTest, EmptyNodesJoinAutomatically) {
  const json& container = PodSpecOf("StatefulSet/synod-node")["containers"][0];
  EXPECT_EQ(FlagValueOf(container, "--initial-cluster-state"), "auto");
  EXPECT_EQ(FlagValueOf(container, "--instance-id"), "$(POD_UID)");
  EXPECT_THAT(container["args"].get<std::vector<std::string>>(), Contains("--allow-auto-join"));
}

TEST_F(KubernetesTest, StoppingNodesKeepsTheirVolumes) {
  const json& retention =
      GetObject("StatefulSet/synod-node")["spec"]["persistentVolumeClaimRetentionPolicy"];
  EXPECT_EQ(retention["whenScaled"], "Retain");
  EXPECT_EQ(retention["whenDeleted"], "Retain");
}

TEST_F(KubernetesTest, PodsAreSpreadOverMachines) {
  for (const char* workload : kWorkloads) {
    const json& constraint = PodSpecOf(workload)["topologySpreadConstraints"][0];
    EXPECT_EQ(constraint["topologyKey"], "kubernetes.io/hostname") << workload;
    EXPECT_EQ(constraint["maxSkew"], 1) << workload;
    EXPECT_EQ(constraint["whenUnsatisfiable"], "DoNotSchedule") << workload;
    EXPECT_EQ(constraint["labelSelector"], GetObject(workload)["spec"]["selector"]) << workload;
  }
}

TEST_F(KubernetesTest, DisruptionBudgetsPreserveQuorumAndOneBalancer) {
  const json& node_budget = GetObject("PodDisruptionBudget/synod-node")["spec"];
  const json& stateful_set = GetObject("StatefulSet/synod-node")["spec"];
  EXPECT_LE(node_budget["maxUnavailable"], (stateful_set["replicas"].get<int>() - 1) / 2);
  EXPECT_EQ(node_budget["selector"], stateful_set["selector"]);
  const json& balancer_budget = GetObject("PodDisruptionBudget/synod-balancer")["spec"];
  const json& deployment = GetObject("Deployment/synod-balancer")["spec"];
  EXPECT_LT(balancer_budget["maxUnavailable"], deployment["replicas"]);
  EXPECT_EQ(balancer_budget["selector"], deployment["selector"]);
}

// Kubernetes reports no error if a selector matches no pods. The service or network policy would
// silently have no effect.
TEST_F(KubernetesTest, SelectorsMatchIntendedPods) {
  const std::map<std::string, std::string> intended_workloads = {
      {"Service/synod-node", "StatefulSet/synod-node"},
      {"Service/synod", "Deployment/synod-balancer"},
      {"Service/synod-services", "Deployment/synod-balancer"},
      {"NetworkPolicy/synod-services", "Deployment/synod-balancer"},
      {"NetworkPolicy/synod-node", "StatefulSet/synod-node"},
      {"NetworkPolicy/synod-balancer", "Deployment/synod-balancer"},
  };
  for (const auto& [name, workload] : intended_workloads) {
    const json& spec = GetObject(name)["spec"];
    const json& selector =
        spec.contains("podSelector") ? spec["podSelector"]["matchLabels"] : spec["selector"];
    const json labels = PodLabelsOf(workload);
    ASSERT_FALSE(selector.empty()) << name;
    for (const auto& [key, value] : selector.items()) EXPECT_EQ(labels[key], value) << name;
  }
}

TEST_F(KubernetesTest, OnlyMembersCanReachPeerPort) {
  const json& members = GetObject("NetworkPolicy/synod-node")["spec"]["podSelector"];
  EXPECT_EQ(members["matchExpressions"][0]["values"], json::array({"node", "replica"}));
  for (const auto& [name, object] : objects_) {
    if (object["kind"] != "NetworkPolicy" || !object["spec"].contains("ingress")) continue;
    for (const json& rule : object["spec"]["ingress"]) {
      ASSERT_FALSE(rule["ports"].empty()) << name << " opens every port";
      for (const json& port : rule["ports"]) {
        if (port["port"] != "peer" && port["port"] != 2380) continue;
        EXPECT_EQ(name, "NetworkPolicy/synod-node");
        ASSERT_THAT(rule["from"], SizeIs(1));
        EXPECT_EQ(rule["from"][0]["podSelector"], members);
      }
    }
  }
  for (const json& port : GetObject("Service/synod")["spec"]["ports"])
    EXPECT_NE(port["port"], 2380);
}

}  // namespace
}  // namespace synod
