// Implements `member {add,remove,update,promote,prune}` and `move-leader`.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/net/url.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/member_lookup.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

// Arguments shared by these commands. Each command uses a subset.
struct MemberArguments {
  std::string name;
  std::string name_or_id;
  std::string peer_urls;
  bool learner = false;
  std::string keep;
  bool ignore_missing = false;
  absl::Duration timeout = absl::Minutes(2);
};

// An outdated list could map a name to an earlier member.
absl::StatusOr<pb::MemberListResponse> ListCurrentMembers(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  pb::MemberListRequest request;
  request.set_linearizable(true);
  return Call<pb::Cluster>(session, channel, &pb::Cluster::Stub::MemberList, request);
}

// The list drops a member while the quorum may still need it. Only MemberRemove waits until that
// has ended, which it does even before it reports an unknown ID.
absl::Status AwaitEarlierRemovals(const Session& session,
                                  const std::shared_ptr<grpc::Channel>& channel) {
  const absl::Status status =
      Call<pb::Cluster>(session, channel, &pb::Cluster::Stub::MemberRemove, {}).status();
  return absl::IsNotFound(status) ? absl::OkStatus() : status;
}

// Looks up the member in `arguments` and calls `run` with its ID.
ExitCode WithMemberId(
    const Session& session, const MemberArguments& arguments,
    absl::FunctionRef<ExitCode(const std::shared_ptr<grpc::Channel>&, uint64_t)> run) {
  const auto channel = session.Connect();
  const auto list = ListCurrentMembers(session, channel);
  if (!list.ok()) return Session::Fail(list.status());
  const absl::StatusOr<uint64_t> id = FindMemberId(*list, arguments.name_or_id);
  return id.ok() ? run(*channel, *id) : Session::FailInput(id.status());
}

std::string Hex(uint64_t id) {
  return absl::StrFormat("%x", id);
}

// Prints the flags needed to start the new member.
void PrintStartupFlags(const MemberArguments& arguments, const pb::MemberAddResponse& response) {
  const std::string& name = arguments.name;
  std::vector<std::string> cluster;
  for (const pb::Member& member : response.members()) {
    const bool is_new_member = member.id() == response.member().id();
    for (const std::string& url : member.peerurls()) {
      cluster.push_back(absl::StrCat(is_new_member ? name : member.name(), "=", url));
    }
  }
  std::cout << "Member " << Hex(response.member().id()) << " added to cluster "
            << Hex(response.header().cluster_id()) << "\n\n"
            << "Start the new member with an empty data directory and these flags:\n"
            << "  --name=" << QuoteForShell(name) << " --initial-cluster-state=existing \\\n"
            << "  --initial-cluster=" << QuoteForShell(absl::StrJoin(cluster, ",")) << "\n";
  if (!response.member().islearner()) return;
  std::cout << "The member is a learner until "
            << (arguments.learner ? "it is promoted with 'synodctl member promote'.\n"
                                  : "it has caught up.\n");
}

template <class Request>
void AddPeerUrls(const MemberArguments& arguments, Request& request) {
  for (const std::string& text : SplitList(arguments.peer_urls)) {
    // A member of another release may accept only the canonical form. It reports an invalid URL.
    const absl::StatusOr<Url> url = ParseUrl(text);
    request.add_peerurls(url.ok() ? url->ToString() : text);
  }
}

ExitCode MemberAdd(const Session& session, const MemberArguments& arguments) {
  if (const absl::Status status = CheckMemberName(arguments.name); !status.ok()) {
    return Session::FailUsage(absl::StrCat("name: ", status.message()));
  }
  pb::MemberAddRequest request;
  AddPeerUrls(arguments, request);
  request.set_islearner(arguments.learner);
  return CallAndPrint<pb::Cluster>(
      session.NamingShard(), &pb::Cluster::Stub::MemberAdd, request,
      [&](const pb::MemberAddResponse& response) { PrintStartupFlags(arguments, response); });
}

// Calls `method` for the member given in `arguments` and prints a confirmation such as "Member 1a
// removed from cluster 2b", where `verb` is "removed from".
template <class Request, class Response>
ExitCode ChangeMember(const Session& session, const MemberArguments& arguments,
                      UnaryMethod<pb::Cluster, Request, Response> method, Request request,
                      absl::string_view verb) {
  return WithMemberId(session, arguments, [&](const auto& channel, uint64_t id) {
    request.set_id(id);
    const auto print = [&](const Response& response) {
      std::cout << "Member " << Hex(id) << " " << verb << " cluster "
                << Hex(response.header().cluster_id()) << "\n";
    };
    return PrintResponse(session,
                         Call<pb::Cluster>(session.NamingShard(), channel, method, request), print);
  });
}

// Returns the ID of the first member that matches, if there is one.
std::optional<uint64_t> FindListedId(const pb::MemberListResponse& list,
                                     const std::string& name_or_id) {
  for (const pb::Member& member : list.members()) {
    const bool has_name = !member.name().empty() && member.name() == name_or_id;
    if (has_name || member.id() == ParseHexId(name_or_id).value_or(0)) return member.id();
  }
  return std::nullopt;
}

// A repetition finishes a removal that has timed out, although the member is no longer listed.
ExitCode MemberRemove(const Session& session, const MemberArguments& arguments) {
  const auto channel = session.Connect();
  const auto list = ListCurrentMembers(session, channel);
  if (!list.ok()) return Session::Fail(list.status());
  if (!FindListedId(*list, arguments.name_or_id)) {
    const auto removed = Call<pb::Cluster>(session, channel, &pb::Cluster::Stub::MemberList, {},
                                           {{etcd::kListRemovedKey, "true"}});
    if (!removed.ok()) return Session::Fail(removed.status());
    // This precedes "unknown member" too, because a restarted node may have forgotten the name.
    if (const absl::Status status = AwaitEarlierRemovals(session, *channel); !status.ok())
      return Session::Fail(status);
    if (const std::optional<uint64_t> id = FindListedId(*removed, arguments.name_or_id)) {
      return PrintResponse(session, list, [&](const pb::MemberListResponse& response) {
        std::cout << "Member " << Hex(*id) << " removed from cluster "
                  << Hex(response.header().cluster_id()) << "\n";
      });
    }
  }
  return ChangeMember(session, arguments, &pb::Cluster::Stub::MemberRemove,
                      pb::MemberRemoveRequest(), "removed from");
}

ExitCode MemberUpdate(const Session& session, const MemberArguments& arguments) {
  pb::MemberUpdateRequest request;
  AddPeerUrls(arguments, request);
  return ChangeMember(session, arguments, &pb::Cluster::Stub::MemberUpdate, request, "updated in");
}

ExitCode MemberPromote(const Session& session, const MemberArguments& arguments) {
  return ChangeMember(session, arguments, &pb::Cluster::Stub::MemberPromote,
                      pb::MemberPromoteRequest(), "promoted in");
}

// Returns the members whose names are not in --keep. Returns InvalidArgument if --keep is probably
// a mistake.
absl::StatusOr<std::vector<pb::Member>> SelectMembersToPrune(const pb::MemberListResponse& list,
                                                             const MemberArguments& arguments) {
  const std::vector<std::string> keep = SplitList(arguments.keep);
  std::vector<std::string> missing = keep;
  std::vector<pb::Member> selected;
  bool keeps_voter = false;
  for (const pb::Member& member : list.members()) {
    std::erase(missing, member.name());
    if (!absl::c_linear_search(keep, member.name())) {
      selected.push_back(member);
    } else if (!member.islearner()) {
      keeps_voter = true;
    }
  }
  if (!keeps_voter) return absl::InvalidArgumentError("--keep must name at least one voter");
  if (!selected.empty() && !missing.empty() && !arguments.ignore_missing) {
    return absl::InvalidArgumentError(absl::StrCat("--keep: unknown member ",
                                                   absl::StrJoin(missing, ", "),
                                                   "; correct the list or pass --ignore-missing"));
  }
  return selected;
}

struct PruneStep {
  std::optional<pb::Member> removed = {};
  uint64_t cluster_id = 0;
  size_t remaining = 0;  // Number of members that still have to be removed.
};

// Removes one member that is not in --keep, if there is one. `attempted` is the member whose
// removal was last requested but not confirmed.
absl::StatusOr<PruneStep> PruneOneMember(const Session& session, const MemberArguments& arguments,
                                         std::optional<pb::Member>& attempted) {
  const auto channel = session.Connect();
  const auto list = ListCurrentMembers(session, channel);
  RETURN_IF_ERROR(list.status());
  ASSIGN_OR_RETURN(auto selected, SelectMembersToPrune(*list, arguments));
  if (selected.empty()) {
    RETURN_IF_ERROR(AwaitEarlierRemovals(session, *channel));
    return PruneStep{.removed = attempted, .cluster_id = list->header().cluster_id()};
  }
  ASSIGN_OR_RETURN(const auto status,
                   Call<pb::Maintenance>(session, channel, &pb::Maintenance::Stub::Status, {}));
  // The member that serves these requests goes last, because it may be the only endpoint. The
  // leader goes late, so that it hands leadership to a member that stays.
  std::ranges::sort(selected, {}, [&](const pb::Member& member) {
    return std::tuple(member.id() == status.header().member_id(), member.id() == status.leader(),
                      member.name());
  });
  std::vector<uint64_t> kept_voters;
  for (const pb::Member& member : list->members()) {
    if (!member.islearner()) kept_voters.push_back(member.id());
  }
  for (const pb::Member& member : selected) std::erase(kept_voters, member.id());
  // The cluster may reject the removal of a running voter until a failed one has been removed.
  absl::Status error;
  for (const pb::Member& member : selected) {
    pb::MemberRemoveRequest request;
    request.set_id(member.id());
    attempted = member;
    error = Call<pb::Cluster>(session, channel, &pb::Cluster::Stub::MemberRemove, request,
                              {{etcd::kKeptVotersKey, absl::StrJoin(kept_voters, ",")}})
                .status();
    if (error.ok() || absl::IsNotFound(error)) {  // An earlier attempt may have removed it.
      return PruneStep{.removed = member,
                       .cluster_id = list->header().cluster_id(),
                       .remaining = selected.size() - 1};
    }
    if (!absl::IsUnavailable(error)) break;
  }
  return error;
}

// etcd's "not enough started members" has the code Unknown. Aborted means that the voters to keep
// are not yet in sync and verified.
bool ShouldRetryPrune(const absl::Status& error) {
  return absl::IsUnavailable(error) || absl::IsDeadlineExceeded(error) || absl::IsUnknown(error) ||
         absl::IsResourceExhausted(error) || absl::IsAborted(error);
}

ExitCode MemberPrune(const Session& session, const MemberArguments& arguments) {
  const SystemClock clock;
  const MonotonicTime deadline = clock.Monotonic() + arguments.timeout;
  const auto prune_with_retries = [&] {
    for (std::optional<pb::Member> attempted;; absl::SleepFor(kRetryInterval)) {
      auto step = PruneOneMember(session, arguments, attempted);
      if (!ShouldRetryPrune(step.status()) || clock.Monotonic() >= deadline) return step;
    }
  };
  ResultPrinter result(session.json());
  result.Add({{"removed", Json::array()}}, "");
  while (true) {
    const absl::StatusOr<PruneStep> step = WithProgress("Removing a member", prune_with_retries);
    if (!step.ok()) return Session::Fail(step.status());
    if (const auto& member = step->removed) {
      result.Append("removed", {{"ID", member->id()}, {"name", member->name()}},
                    absl::StrCat("Member ", Hex(member->id()),
                                 member->name().empty() ? "" : " (" + member->name() + ")",
                                 " removed from cluster ", Hex(step->cluster_id), "\n"));
    }
    if (step->remaining == 0) return kOk;
  }
}

// Connects to the leader, because only the leader can transfer leadership.
absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectToLeader(const Session& session) {
  if (auto channel = session.ConnectToMemberWithRole(Session::Role::kLeader)) return channel;
  ASSIGN_OR_RETURN(const Session members, session.WithAllMembers());
  if (auto channel = members.ConnectToMemberWithRole(Session::Role::kLeader)) return channel;
  return absl::NotFoundError(
      "no reachable member is the leader; add the leader to --endpoints or run 'synodctl doctor'");
}

ExitCode MoveLeader(const Session& session, const MemberArguments& arguments) {
  return WithMemberId(session, arguments, [&](const auto&, uint64_t id) {
    pb::MoveLeaderRequest request;
    request.set_targetid(id);
    const auto response = WithProgress("Transferring leadership", [&] {
      return Call<pb::Maintenance>(session, ConnectToLeader(session),
                                   &pb::Maintenance::Stub::MoveLeader, request);
    });
    if (!response.ok()) return Session::Fail(response.status());
    ResultPrinter(session.json())
        .Add({{"leader", id}}, "Leadership transferred to " + arguments.name_or_id + "\n");
    return kOk;
  });
}

using CommandFunction = ExitCode (*)(const Session&, const MemberArguments&);

CLI::App* AddCommand(CLI::App& app, Action& action, const char* name, const char* description,
                     const std::shared_ptr<MemberArguments>& arguments, CommandFunction command) {
  return app.add_subcommand(name, description)->callback([&action, arguments, command]() {
    action = [arguments, command](const Session& session) { return command(session, *arguments); };
  });
}

}  // namespace

void AddMemberCommands(CLI::App& app, CLI::App& member, Action& action) {
  const auto arguments = std::make_shared<MemberArguments>();
  const char* const member_description = "Member name, or member ID in hexadecimal";
  CLI::App* add =
      AddCommand(member, action, "add", "Adds a member to the cluster", arguments, MemberAdd);
  add->add_option("name", arguments->name, "Name of the new member (its --name flag)")->required();
  add->add_option("--peer-urls", arguments->peer_urls,
                  "Comma-separated peer URLs of the new member")
      ->type_name("URLS")
      ->required();
  add->add_flag("--learner", arguments->learner,
                "Add the member as a learner (non-voting until 'member promote')");
  AddCommand(member, action, "remove", "Removes a member from the cluster", arguments, MemberRemove)
      ->add_option("member", arguments->name_or_id, member_description)
      ->required();
  CLI::App* update = AddCommand(member, action, "update", "Updates the peer URLs of a member",
                                arguments, MemberUpdate);
  update->add_option("member", arguments->name_or_id, member_description)->required();
  update
      ->add_option("--peer-urls", arguments->peer_urls,
                   "Comma-separated list of the member's new peer URLs")
      ->type_name("URLS")
      ->required();
  AddCommand(member, action, "promote", "Promotes a learner to a voting member", arguments,
             MemberPromote)
      ->add_option("member", arguments->name_or_id, member_description)
      ->required();
  CLI::App* prune =
      AddCommand(member, action, "prune", "Verifies the named members and removes all others",
                 arguments, MemberPrune);
  prune->add_option("--keep", arguments->keep, "Comma-separated names of the members to keep")
      ->type_name("NAMES")
      ->required();
  prune->add_flag("--ignore-missing", arguments->ignore_missing,
                  "Accept names in --keep that are not members, and an unknown --shard");
  AddDurationFlag(*prune, "--timeout", arguments->timeout,
                  "How long to retry while the cluster is unavailable or rejects a removal");
  AddCommand(app, action, "move-leader", "Transfers leadership to another member", arguments,
             MoveLeader)
      ->add_option("member", arguments->name_or_id, member_description)
      ->required();
}

}  // namespace synod::ctl
