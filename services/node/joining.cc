#include "services/node/joining.h"

#include <future>
#include <set>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "services/node/data_dir.h"
#include "services/node/identity.h"
#include "services/node/membership.h"
#include "services/peers/join_call.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"

namespace synod::node {
namespace {

// Of one question to one member.
constexpr absl::Duration kQuestionTimeout = absl::Seconds(3);

constexpr absl::Duration kPause = absl::Milliseconds(200);
constexpr absl::Duration kJoinTimeout = absl::Seconds(20);

std::vector<std::string> OwnUrls(const NodeOptions& options) {
  for (const ClusterMember& member : options.initial_cluster) {
    if (member.name == options.name) return SortedTexts(member.peer_urls);
  }
  return {};
}

RunningCluster ToRunningCluster(const peers::JoinAnswer& answer) {
  RunningCluster running{answer.cluster, answer.member, answer.configuration_version, {}};
  for (const group::Member& member : answer.members) {
    std::vector<Url> urls = ParsePeerUrls(member.peer_urls);
    if (member.id != answer.member && !urls.empty()) running.peers[member.id] = std::move(urls);
  }
  running.cluster_uuid = answer.cluster_uuid;
  return running;
}

// What asking everybody once came to.
struct Round {
  std::optional<peers::JoinAnswer> best;
  std::set<std::string> cluster_uuids;  // of the clusters that list this node
  bool strangers = false;  // somebody answered that it knows no such member
  absl::Status failure = absl::UnavailableError("--initial-cluster names nobody else");
};

Round AskEverybody(const NodeOptions& options, const Asking& asking,
                   const std::vector<std::string>& own, ClusterUuid expected) {
  // In parallel, so that a name that does not resolve holds up no other member.
  std::vector<std::pair<const ClusterMember*, std::future<absl::StatusOr<peers::JoinAnswer>>>>
      calls;
  for (const ClusterMember& member : options.initial_cluster) {
    if (member.name == options.name || asking.stopped()) continue;
    calls.emplace_back(&member,
                       std::async(std::launch::async, asking.ask, member.peer_urls.front(), own));
  }
  Round round;
  for (auto& [member, call] : calls) {
    auto answer = call.get();
    const ClusterUuid uuid = answer.ok() ? answer->cluster_uuid : ClusterUuid();
    if (uuid && expected && uuid != expected) {
      answer = absl::UnavailableError(absl::StrCat("it belongs to cluster ", uuid.ToString(),
                                                   ", not to ", expected.ToString()));
    }
    if (answer.ok()) {
      if (uuid) round.cluster_uuids.insert(uuid.ToString());
      if (!round.best || answer->configuration_version > round.best->configuration_version) {
        round.best = *std::move(answer);
      }
    } else if (absl::IsNotFound(answer.status())) {
      round.strangers = true;
    } else {
      round.failure =
          absl::Status(answer.status().code(),
                       absl::StrCat(member->name, " at ", member->peer_urls.front().ToString(),
                                    ": ", answer.status().message()));
    }
  }
  return round;
}

}  // namespace

Asking AskOverNetwork(const Clock* clock, std::function<bool()> stopped,
                      std::shared_ptr<TlsContext> tls) {
  return {[tls](const Url& url, const std::vector<std::string>& peer_urls) {
            return peers::AskWhoIAm(url, tls.get(), peer_urls, kQuestionTimeout);
          },
          [clock, until = clock->Monotonic() + kJoinTimeout] {
            if (clock->Monotonic() >= until) return false;
            absl::SleepFor(kPause);
            return true;
          },
          std::move(stopped)};
}

absl::StatusOr<RunningCluster> AskRunningCluster(const NodeOptions& options, const Asking& asking,
                                                 ClusterUuid expected) {
  const std::vector<std::string> own = OwnUrls(options);
  if (options.initial_cluster.size() < 2) {
    return absl::FailedPreconditionError(
        "--initial-cluster names no other member: name those of the running cluster too, or start "
        "a new one with --initial-cluster-state=new");
  }
  while (true) {
    Round round = AskEverybody(options, asking, own, expected);
    if (round.cluster_uuids.size() > 1) {
      return absl::FailedPreconditionError(absl::StrCat(
          "the members in --initial-cluster belong to different clusters (",
          absl::StrJoin(round.cluster_uuids, ", "), "); list the members of only one"));
    }
    if (round.best) return ToRunningCluster(*round.best);
    if (round.strangers) {
      return absl::FailedPreconditionError(absl::StrCat(
          "the cluster has no member with the peer URLs ", absl::StrJoin(own, ","),
          ": run `etcdctl member add ", options.name, " --peer-urls=", absl::StrJoin(own, ","),
          "` first, or correct --initial-cluster"));
    }
    if (absl::IsFailedPrecondition(round.failure)) return round.failure;
    if (asking.stopped()) return absl::CancelledError("told to stop before anybody answered");
    if (!asking.pause()) {
      return absl::UnavailableError(
          absl::StrCat("no member of --initial-cluster answers, the last being ",
                       round.failure.message(), ": check the addresses and the network"));
    }
  }
}

absl::StatusOr<WhoIAm> FindOutWhoIAm(const NodeOptions& options, const Asking& asking) {
  const std::string& token = options.initial_cluster_token;
  const Identity derived = DeriveIdentity(options.name, options.initial_cluster, token);
  const auto found =
      storage::ReadIdentity(storage::Env::Posix(), absl::StrCat(options.data_dir, "/log"));
  if (found.ok()) {
    const Identity restored =
        DeriveIdentity(options.name, options.initial_cluster, TokenOfRestored(token));
    if (found->node == derived.self && found->cluster == derived.cluster) {
      return WhoIAm{found->cluster, found->node, FirstConfiguration(derived), {}};
    }
    if (found->node == restored.self && IsRestoredAs(found->cluster, restored.cluster)) {
      return WhoIAm{found->cluster, found->node, FirstConfiguration(restored), {}, true};
    }
    if (options.join_existing) return WhoIAm{found->cluster, found->node, {}, {}};
  } else if (absl::IsNotFound(found.status()) && options.join_existing) {
    // Nobody needs to be asked for that.
    storage::Env* const env = storage::Env::Posix();
    if (auto lost = CheckLogNotLost(env, options.data_dir); !lost.ok()) return lost;
    auto running = AskRunningCluster(options, asking);
    if (!running.ok()) return running.status();
    return WhoIAm{running->cluster, running->self, {}, *std::move(running)};
  }
  // A directory that is somebody else's, or damaged, is refused when it is opened, with the reason.
  return WhoIAm{derived.cluster, derived.self, FirstConfiguration(derived), {}};
}

}  // namespace synod::node
