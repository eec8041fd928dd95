// Implements `member add`, `member remove`, `member update`, `member promote` and `move-leader`.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

// Arguments shared by these commands. Each command uses a subset.
struct MemberArguments {
  std::string name;
  std::string id;
  std::string peer_urls;
  bool learner = false;
};

absl::StatusOr<uint64_t> ParseMemberId(const std::string& text) {
  uint64_t id = 0;
  if (absl::SimpleHexAtoi(text, &id) && id != 0) return id;
  return absl::InvalidArgumentError(absl::StrCat(
      "invalid member ID \"", text, "\"; expected a hexadecimal ID as shown by 'member list'"));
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
            << "  --name=" << name << " --initial-cluster-state=existing \\\n"
            << "  --initial-cluster=" << absl::StrJoin(cluster, ",") << "\n";
  if (!response.member().islearner()) return;
  std::cout << "The member is a learner until "
            << (arguments.learner ? "it is promoted with 'synodctl member promote'.\n"
                                  : "it has caught up.\n");
}

template <class Request>
void AddPeerUrls(const MemberArguments& arguments, Request& request) {
  for (const absl::string_view url : absl::StrSplit(arguments.peer_urls, ',')) {
    request.add_peerurls(std::string(url));
  }
}

ExitCode MemberAdd(const Session& session, const MemberArguments& arguments) {
  pb::MemberAddRequest request;
  AddPeerUrls(arguments, request);
  request.set_islearner(arguments.learner);
  return CallAndPrint<pb::Cluster>(
      session, &pb::Cluster::Stub::MemberAdd, request,
      [&](const pb::MemberAddResponse& response) { PrintStartupFlags(arguments, response); });
}

// Calls `method` for the member given in `arguments` and prints a confirmation such as "Member 1a
// removed from cluster 2b", where `verb` is "removed from".
template <class Request, class Response>
ExitCode ChangeMember(const Session& session, const MemberArguments& arguments,
                      UnaryMethod<pb::Cluster, Request, Response> method, Request request,
                      absl::string_view verb) {
  const auto id = ParseMemberId(arguments.id);
  if (!id.ok()) return Session::FailInput(id.status());
  request.set_id(*id);
  return CallAndPrint<pb::Cluster>(session, method, request, [&](const Response& response) {
    std::cout << "Member " << Hex(*id) << " " << verb << " cluster "
              << Hex(response.header().cluster_id()) << "\n";
  });
}

ExitCode MemberRemove(const Session& session, const MemberArguments& arguments) {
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

// Connects to the leader, because only the leader can transfer leadership.
absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectToLeader(const Session& session) {
  if (auto channel = session.ConnectToMemberWithRole(Session::Role::kLeader)) return channel;
  return absl::NotFoundError(
      "none of the endpoints is the leader; list all members in --endpoints");
}

ExitCode MoveLeader(const Session& session, const MemberArguments& arguments) {
  const auto id = ParseMemberId(arguments.id);
  if (!id.ok()) return Session::FailInput(id.status());
  pb::MoveLeaderRequest request;
  request.set_targetid(*id);
  const auto response = Call<pb::Maintenance>(session, ConnectToLeader(session),
                                              &pb::Maintenance::Stub::MoveLeader, request);
  if (!response.ok()) return Session::Fail(response.status());
  std::cout << "Leadership transferred to " << Hex(*id) << "\n";
  return kOk;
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
  const char* const id_description = "Member ID in hexadecimal";
  CLI::App* add =
      AddCommand(member, action, "add", "Adds a member to the cluster", arguments, MemberAdd);
  add->add_option("name", arguments->name, "Name of the new member (its --name flag)")->required();
  add->add_option("--peer-urls", arguments->peer_urls,
                  "Comma-separated peer URLs of the new member")
      ->required();
  add->add_flag("--learner", arguments->learner,
                "Add the member as a learner (non-voting until 'member promote')");
  AddCommand(member, action, "remove", "Removes a member from the cluster", arguments, MemberRemove)
      ->add_option("id", arguments->id, id_description)
      ->required();
  CLI::App* update = AddCommand(member, action, "update", "Updates the peer URLs of a member",
                                arguments, MemberUpdate);
  update->add_option("id", arguments->id, id_description)->required();
  update
      ->add_option("--peer-urls", arguments->peer_urls,
                   "Comma-separated list of the member's new peer URLs")
      ->required();
  AddCommand(member, action, "promote", "Promotes a learner to a voting member", arguments,
             MemberPromote)
      ->add_option("id", arguments->id, id_description)
      ->required();
  AddCommand(app, action, "move-leader", "Transfers leadership to another member", arguments,
             MoveLeader)
      ->add_option("id", arguments->id, id_description)
      ->required();
}

}  // namespace synod::ctl
