// Implements `shard {add,move,abort,list,remove}`. The root validates and executes every request,
// so these commands only check the balancers, retry and report.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <csignal>
#include <future>
#include <iostream>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/net/liveness.h"
#include "etcd/kv.grpc.pb.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/shards.h"
#include "services/tools/ctl/output/terminal.h"
#include "synod/sharding/v1/admin.grpc.pb.h"

namespace synod::ctl {
namespace {

using shardpb::Shards;

constexpr absl::Duration kMovePollInterval = absl::Milliseconds(250);
// A member forgets its observations after this time without a request (see ObserveRequest).
constexpr absl::Duration kObservationLifetime = absl::Seconds(10);

// Arguments shared by these commands. Each command uses a subset.
struct ShardArguments {
  std::string name;
  std::string prefix;
  std::string endpoints;
  absl::Duration observe = absl::Seconds(60);
  absl::Duration timeout = absl::Seconds(30);
  bool dry_run = false;
  bool force = false;
  bool discard_data = false;
  bool ignore_missing = false;
};

absl::Status ExplainShardError(const absl::Status& status) {
  if (!absl::IsUnimplemented(status)) return status;
  return absl::UnimplementedError("the endpoint does not support shards; check --endpoints");
}

// A connection to the Shards service that survives failures, and shows what it is waiting for.
class ShardAdminClient {
 public:
  ShardAdminClient(const Session* session, std::string activity)
      : session_(*session),
        channel_(session->ConnectStartingAt(&endpoint_index_)),
        progress_(std::move(activity)) {}

  // Calls `method`. Retries for as long as it has to wait for another operation, and for up to
  // `timeout` while the cluster is unavailable. Fails at once if no connection was ever made.
  template <class Request, class Response>
  absl::StatusOr<Response> Call(UnaryMethod<Shards, Request, Response> method,
                                const Request& request, absl::Duration timeout) {
    if (!channel_.ok()) return channel_.status();
    const SystemClock clock;
    for (MonotonicTime last_response = clock.Monotonic();;) {
      auto response = ctl::Call<Shards>(session_, channel_, method, request);
      if (response.ok()) return response;
      const absl::Status& error = response.status();
      if (absl::IsAborted(error)) {
        last_response = clock.Monotonic();
      } else if ((absl::IsUnavailable(error) || absl::IsDeadlineExceeded(error)) &&
                 clock.Monotonic() - last_response < timeout) {
        had_unknown_outcome_ = true;
        ++endpoint_index_;  // The endpoint may be cut off from a working cluster.
      } else {
        return ExplainShardError(error);
      }
      progress_.Note(absl::StrCat("Waiting: ", error.message()));
      absl::SleepFor(kRetryInterval);
      channel_ = session_.ConnectStartingAt(&endpoint_index_);
    }
  }

  // Returns true if an attempt that failed may have taken effect.
  bool had_unknown_outcome() const { return had_unknown_outcome_; }
  ProgressMeter& progress() { return progress_; }

 private:
  const Session& session_;
  size_t endpoint_index_ = 0;
  absl::StatusOr<std::shared_ptr<grpc::Channel>> channel_;
  ProgressMeter progress_;
  bool had_unknown_outcome_ = false;
};

// Prints the new map as JSON, or `message`, or the error.
ExitCode PrintMapChange(const Session& session, const absl::StatusOr<shardpb::ShardMap>& map,
                        const std::string& message) {
  return PrintResponse(session, map, [&](const auto&) { std::cout << message << "\n"; });
}

ExitCode ShardAdd(const Session& session, const ShardArguments& arguments) {
  shardpb::AddShardRequest request;
  request.set_name(arguments.name);
  for (const std::string& text : SplitList(arguments.endpoints)) {
    const absl::StatusOr<ServerUrl> url = ParseEndpoint(text, session.uses_tls());
    if (!url.ok()) return Session::FailInput(url.status());
    request.add_endpoints(url->ToString());
  }
  const auto map = ShardAdminClient(&session, "Adding the shard")
                       .Call(&Shards::Stub::AddShard, request, arguments.timeout);
  return PrintMapChange(session, map, "Shard " + arguments.name + " added");
}

// Returns a phrase such as "3 keys" for the keys with `prefix` at `revision`.
std::string CountKeysAt(const Session& session, const std::string& prefix, int64_t revision) {
  using etcdserverpb::KV;
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(std::max(etcd::PrefixEnd(prefix), std::string(1, '\0')));
  request.set_revision(revision);
  request.set_count_only(true);
  const auto response = Call<KV>(session, session.Connect(), &KV::Stub::Range, request);
  if (!response.ok()) return "its keys";
  return absl::StrCat(response->count(), response->count() == 1 ? " key" : " keys");
}

// A node ignores the name of the shard, so the response must show where it comes from.
bool IsReachableThroughBalancer(const Session& session, const std::string& name) {
  const auto view = FetchView(session.ForShard(name, session.endpoints()), session.Connect());
  return view.ok() && view->shard_name() == name && !view->has_shard_stop();
}

// A member that is paused, or whose certificate has expired, responds to no call.
absl::Status CheckMembersStopped(const shardpb::Shard& shard) {
  std::map<std::string, std::future<Liveness>> probes;
  for (const std::string& text : shard.client_urls()) {
    if (const absl::StatusOr<Url> url = ParseUrl(text); url.ok())
      probes.emplace(text, ProbeLiveness(url->address));
  }
  for (auto& [url, probe] : probes) {
    const Liveness liveness = probe.get();
    if (liveness == Liveness::kRunning) {
      return absl::FailedPreconditionError(absl::StrCat(
          "shard ", shard.name(), " may still be running, because ", url,
          " accepts connections; stop that member, or add --force if it is another server"));
    }
    if (liveness == Liveness::kUnknown) {
      return absl::FailedPreconditionError(
          absl::StrCat("shard ", shard.name(), " may still be running, because ", url,
                       " cannot be reached; add --force if you know that this member has stopped"));
    }
  }
  return absl::OkStatus();
}

// Prints what discarding the shard would lose. Fails if a balancer or this machine can still reach
// the shard, which the root cannot know.
absl::Status DescribeLoss(const Session& session, const ShardArguments& arguments) {
  ASSIGN_OR_RETURN(const auto list, ShardAdminClient(&session, "Listing the shard's ranges")
                                        .Call(&Shards::Stub::ListShards, {}, arguments.timeout));
  const std::string& name = arguments.name;
  const shardpb::Shard* const shard = etcd::FindShard(list.map(), name);
  if (shard == nullptr || name == etcd::kRootShard)
    return absl::OkStatus();  // The root reports these errors.
  if (IsReachableThroughBalancer(session, name)) {
    return absl::FailedPreconditionError(absl::StrCat(
        "shard ", name,
        " is still running; stop all of its members permanently before you discard its data"));
  }
  for (const shardpb::Range& range : list.map().ranges()) {
    if (range.owner() != name) continue;
    const std::string prefix = QuoteForShell(range.prefix());
    std::cerr << "Discarding loses all keys with the prefix " << prefix << "\n";
    if (range.phase() != shardpb::Range::MOVED) continue;
    if (range.final_revision() < list.report().compact_revision()) {
      std::cerr << "  Shard " << range.other() << " still has a copy of revision "
                << range.final_revision()
                << ", and erases it too. To save it first, use: synodctl recover --lost-shard="
                << name << "\n";
      continue;
    }
    std::cerr << "  Shard " << range.other() << " still has "
              << CountKeysAt(session, range.prefix(), range.final_revision()) << " of revision "
              << range.final_revision()
              << ", and erases them too. To read them first, run: synodctl get --prefix --rev="
              << range.final_revision() << " -- " << QuoteForShell(range.prefix()) << "\n";
  }
  std::cerr << "Discarding also compacts the history of all shards, and releases the locks among "
               "these keys without notifying their holders\n";
  return arguments.force || arguments.dry_run ? absl::OkStatus() : CheckMembersStopped(*shard);
}

ExitCode ShardRemove(const Session& session, const ShardArguments& arguments) {
  if (arguments.discard_data) {
    if (const absl::Status status = DescribeLoss(session, arguments); !status.ok())
      return Session::Fail(status);
    if (arguments.dry_run) return kOk;
  }
  shardpb::RemoveShardRequest request;
  request.set_name(arguments.name);
  request.set_discard_data(arguments.discard_data);
  ShardAdminClient client(&session, "Removing the shard");
  const auto map = client.Call(&Shards::Stub::RemoveShard, request, arguments.timeout);
  client.progress().Stop();
  if (absl::IsNotFound(map.status()) &&
      (arguments.ignore_missing || client.had_unknown_outcome())) {
    return PrintMapChange(session, shardpb::ShardMap(),
                          "Shard " + arguments.name + " is not part of the cluster");
  }
  return PrintMapChange(session, map, "Shard " + arguments.name + " removed");
}

ExitCode ShardAbort(const Session& session, const ShardArguments& arguments) {
  shardpb::AbortMoveRequest request;
  request.set_prefix(arguments.prefix);
  const auto map = ShardAdminClient(&session, "Aborting the move")
                       .Call(&Shards::Stub::AbortMove, request, arguments.timeout);
  return PrintMapChange(session, map, "Aborted the move of " + QuoteForShell(arguments.prefix));
}

ExitCode ShardList(const Session& session, const ShardArguments&) {
  const auto list = ShardAdminClient(&session, "Contacting the shards")
                        .Call(&Shards::Stub::ListShards, {}, absl::ZeroDuration());
  ExitCode code =
      PrintResponse(session, list, [](const auto& value) { std::cout << FormatShardList(value); });
  if (code != kOk) return code;
  for (const shardpb::Report::ShardState& shard : list->report().shards()) {
    if (!shard.error().empty())
      code = Session::Fail(AboutShard(shard.name(), absl::UnavailableError(shard.error())));
  }
  return code;
}

shardpb::MoveRequest BuildMoveRequest(const ShardArguments& arguments) {
  shardpb::MoveRequest request;
  request.set_prefix(arguments.prefix);
  request.set_destination(arguments.name);
  request.set_observe_ms(absl::ToInt64Milliseconds(arguments.observe));
  request.set_force(arguments.force);
  return request;
}

// Fails if an endpoint is a balancer that cannot read the shard map. The root detects such a
// balancer only if a client uses the range during the observation.
absl::Status CheckBalancerCredentials(const Session& session) {
  const auto balancers = BalancersWithoutCredentials(session, session.endpoints());
  if (balancers.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("balancer ", balancers.front(),
                   " cannot read the shard map, so it could not reach a moved range; give every "
                   "balancer a valid --backend-user or a client certificate, or use --force"));
}

// Prints the number of keys, so that the user notices a mistyped prefix. Fails only if there is no
// connection.
absl::Status PrintKeyCount(const Session& session, const std::string& prefix) {
  using etcdserverpb::KV;
  ASSIGN_OR_RETURN(const auto channel, session.Connect());
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  const std::string end = etcd::PrefixEnd(prefix);
  request.set_range_end(end.empty() ? std::string(1, '\0') : end);
  request.set_count_only(true);
  // Without the metadata, a running move would count this call as bypassing the balancer.
  const auto response =
      Call<KV>(session, channel, &KV::Stub::Range, request, {{etcd::kMapVersionKey, "0"}});
  std::cerr << "Keys with the prefix " << QuoteForShell(prefix) << ": ";
  if (response.ok()) {
    std::cerr << response->count()
              << (response->count() == 0 ? " (the prefix is matched literally)\n" : "\n");
  } else {
    std::cerr << "unknown (" << ToSingleLine(response.status().message()) << ")\n";
  }
  return absl::OkStatus();
}

// Each response covers the whole observation, except for the members that have failed meanwhile.
void MergeConflicts(const shardpb::CheckMoveResponse& earlier, shardpb::CheckMoveResponse& latest) {
  for (const shardpb::Conflict& conflict : earlier.conflicts()) {
    const auto is_same = [&](const shardpb::Conflict& other) {
      return other.kind() == conflict.kind() && other.address() == conflict.address() &&
             other.user() == conflict.user() && other.method() == conflict.method();
    };
    if (std::ranges::none_of(latest.conflicts(), is_same)) *latest.add_conflicts() = conflict;
  }
}

absl::StatusOr<shardpb::CheckMoveResponse> ObserveClients(const Session& session,
                                                          const ShardArguments& arguments) {
  shardpb::CheckMoveRequest request;
  *request.mutable_move() = BuildMoveRequest(arguments);
  std::random_device random;
  request.set_id(std::uniform_int_distribution<int64_t>(1)(random));
  ShardAdminClient client(&session,
                          "Observing clients for " + absl::FormatDuration(arguments.observe));
  const SystemClock clock;
  ASSIGN_OR_RETURN(auto result, client.Call(&Shards::Stub::CheckMove, request, arguments.timeout));
  for (absl::Duration observed; observed < arguments.observe;) {
    const MonotonicTime start = clock.Monotonic();
    client.progress().SetRemainingTime(arguments.observe - observed);
    absl::SleepFor(std::min(arguments.observe - observed, absl::Seconds(1)));
    ASSIGN_OR_RETURN(auto latest,
                     client.Call(&Shards::Stub::CheckMove, request, arguments.timeout));
    MergeConflicts(result, latest);
    result = std::move(latest);
    const absl::Duration interval = clock.Monotonic() - start;
    if (interval < kObservationLifetime) observed += interval;
  }
  return result;
}

ExitCode ShardDryRun(const Session& session, const ShardArguments& arguments) {
  const auto result = ObserveClients(session, arguments);
  ExitCode code = PrintResponse(session, result, [&](const auto& response) {
    if (!response.conflicts().empty()) {
      std::cout << FormatConflicts(response);
      return;
    }
    std::cout << (arguments.observe == absl::ZeroDuration()
                      ? "Calls were not observed (--observe=0). Found no open watcher"
                      : "In " + absl::FormatDuration(arguments.observe) + ", found no client")
              << " that would break if " << QuoteForShell(arguments.prefix) << " moved from "
              << response.source() << " to " << arguments.name << "\n";
  });
  if (code != kOk) return code;
  if (!result->unobserved_members().empty()) {
    code = Session::Fail(absl::UnavailableError("the clients of these members were not observed: " +
                                                absl::StrJoin(result->unobserved_members(), ", ")));
  }
  if (result->conflicts().empty()) return code;
  return Session::Fail(absl::FailedPreconditionError(
      "the move would break these clients; change them or choose another prefix"));
}

// Prints the errors of the move's source and destination that differ from `last_errors`.
void NoteShardErrors(const shardpb::Move& move, const shardpb::Report& report,
                     std::map<std::string, std::string>& last_errors, ProgressMeter& progress) {
  for (const shardpb::Report::ShardState& shard : report.shards()) {
    if (shard.name() != move.source() && shard.name() != move.destination()) continue;
    if (last_errors[shard.name()] == shard.error()) continue;
    last_errors[shard.name()] = shard.error();
    progress.Note(shard.error().empty()
                      ? absl::StrCat("Shard ", shard.name(), " is reachable again")
                      : absl::StrCat("Waiting for shard ", shard.name(), ": ", shard.error(),
                                     "; to stop the move, run: synodctl shard abort ",
                                     move.prefix().starts_with('-') ? "-- " : "",
                                     QuoteForShell(move.prefix())));
  }
}

// Polls until the move in `map` has ended or a later move has replaced it. Returns the last map.
absl::StatusOr<shardpb::ShardMap> FollowMove(ShardAdminClient& client, shardpb::ShardMap map) {
  const shardpb::Move move = map.move();
  std::map<std::string, std::string> shard_errors;
  const MonotonicTime start = SystemClock().Monotonic();
  while (map.move().id() == move.id() && map.move().state() == shardpb::Move::RUNNING) {
    if (!map.move().error().empty()) client.progress().Note("Retrying: " + map.move().error());
    absl::SleepFor(kMovePollInterval);
    const auto list = client.Call(&Shards::Stub::ListShards, {}, absl::InfiniteDuration());
    if (!list.ok()) {
      return absl::Status(list.status().code(),
                          absl::StrCat("the move continues, but its progress is unknown: ",
                                       list.status().message()));
    }
    if (list->map().version() < map.version()) continue;
    map = list->map();
    if (map.move().id() == move.id() && map.move().state() == shardpb::Move::RUNNING)
      NoteShardErrors(move, list->report(), shard_errors, client.progress());
    if (const shardpb::Range* range = etcd::FindRange(map, move.prefix())) {
      client.progress().SetLabel(DescribeRange(*range, list->report()));
      const absl::Duration elapsed = SystemClock().Monotonic() - start;
      const auto copied = static_cast<double>(list->report().copied_keys());
      const absl::Duration copy_time =
          copied == 0 ? elapsed
                      : elapsed * (static_cast<double>(list->report().total_keys()) / copied);
      client.progress().SetRemainingTime(
          std::max(copy_time, absl::Milliseconds(move.force() ? 0 : move.observe_ms())) - elapsed);
    }
  }
  return map;
}

void ExitFromMove(int /*signal*/) {
  constexpr absl::string_view kMessage =
      "\nError: interrupted, but a move that has started continues; see 'synodctl shard list' and "
      "'synodctl shard abort'\n";
  [[maybe_unused]] const ssize_t written = write(STDERR_FILENO, kMessage.data(), kMessage.size());
  _exit(kInterrupted);
}

ExitCode ShardMove(const Session& session, const ShardArguments& arguments) {
  absl::Status status = arguments.force ? absl::OkStatus() : CheckBalancerCredentials(session);
  if (status.ok()) status = PrintKeyCount(session, arguments.prefix);
  if (!status.ok()) return Session::Fail(status);
  if (arguments.dry_run) return ShardDryRun(session, arguments);
  const absl::Cleanup restore_handlers = [interrupt = std::signal(SIGINT, ExitFromMove),
                                          terminate = std::signal(SIGTERM, ExitFromMove)] {
    std::signal(SIGINT, interrupt);
    std::signal(SIGTERM, terminate);
  };
  const auto owner = [&](const shardpb::ShardMap& map) {
    return etcd::ShardFor(etcd::FindRange(map, arguments.prefix));
  };
  const std::string prefix = QuoteForShell(arguments.prefix);

  ShardAdminClient client(&session, "Starting the move");
  auto map = client.Call(&Shards::Stub::StartMove, BuildMoveRequest(arguments), arguments.timeout);
  if (!map.ok() || owner(*map) == arguments.name) {
    client.progress().Stop();
    return PrintMapChange(session, map, "Shard " + arguments.name + " already owns " + prefix);
  }
  const shardpb::Move move = map->move();
  if (move.observe_ms() > 0 && !move.force()) {
    client.progress().Note("Copying, and observing clients for at least " +
                           absl::FormatDuration(absl::Milliseconds(move.observe_ms())) +
                           " (see --observe)");
  }
  map = FollowMove(client, *map);
  client.progress().Stop();
  if (map.ok() && owner(*map) != arguments.name) {
    return Session::Fail(absl::AbortedError(absl::StrCat(
        "the move was aborted, and ", owner(*map), " still owns ", prefix, ": ",
        map->move().id() == move.id() ? map->move().error() : "see the log of the root's leader")));
  }
  return PrintMapChange(session, map,
                        "Moved " + prefix + " from " + move.source() + " to " + arguments.name);
}

}  // namespace

void AddShardCommands(CLI::App& app, Action& action) {
  auto* shard = app.add_subcommand("shard", "Manages shards and moves key ranges between them")
                    ->require_subcommand(1);
  const auto arguments = std::make_shared<ShardArguments>();
  const auto add_command = [&](const char* name, const char* description, auto run) {
    return SetAction(shard->add_subcommand(name, description), action,
                     [arguments, run](const Session& session) {
                       if (IsUtf8(arguments->name) && IsUtf8(arguments->endpoints)) {
                         return run(session, *arguments);
                       }
                       return Session::FailUsage("shard names and URLs must be valid UTF-8");
                     });
  };

  auto* add = add_command("add", "Adds an empty cluster as a shard", ShardAdd);
  add->footer("If the shard was added before, this command replaces its endpoints.");
  add->add_option("name", arguments->name, "Name of the new shard")->required();
  add->add_option("--shard-endpoints", arguments->endpoints,
                  "Comma-separated client URLs of the shard's members. Without a scheme, they use "
                  "TLS if --endpoints does")
      ->type_name("URLS")
      ->required();

  auto* move = add_command("move", "Moves all keys with a prefix to another shard", ShardMove);
  move->footer(
      "The move is aborted if a client spans the boundary of the range or bypasses the balancer. "
      "Interrupting this command does not stop the move. Repeat it to see the progress again.");
  move->add_option("prefix", arguments->prefix, "Key prefix, without a trailing slash")->required();
  move->add_option("--to", arguments->name, "Destination shard, or root")
      ->type_name("NAME")
      ->required();
  AddDurationFlag(*move, "--observe", arguments->observe,
                  "Minimum time to look for clients that the move would break",
                  /*allow_zero=*/true);
  move->add_flag("--dry-run", arguments->dry_run,
                 "Only list those clients, and exit with code 1 if there are any");
  move->add_flag("--force", arguments->force,
                 "Move despite such clients, a balancer without credentials or a slow hand-over, "
                 "and accept a prefix that ends with a slash");

  auto* abort =
      add_command("abort", "Aborts a move, so that the range keeps its owner", ShardAbort);
  abort->add_option("prefix", arguments->prefix, "Prefix of the range that is moving")->required();

  add_command("list", "Lists the shards, their ranges and the progress of a move", ShardList);

  auto* remove =
      add_command("remove", "Removes a shard that holds no keys or history", ShardRemove);
  remove->add_option("name", arguments->name, "Name of the shard")->required();
  auto* discard = remove->add_flag(
      "--discard-data", arguments->discard_data,
      "Remove a shard that has stopped permanently. Its keys are lost, and the history "
      "of all shards is compacted");
  remove->add_flag("--dry-run", arguments->dry_run, "Only show what would be lost")->needs(discard);
  remove
      ->add_flag("--force", arguments->force,
                 "Proceed if a member's address is unreachable or belongs to another server")
      ->needs(discard);
  remove->add_flag("--ignore-missing", arguments->ignore_missing,
                   "Succeed if there is no such shard");

  for (CLI::App* command : {add, move, abort, remove}) {
    AddDurationFlag(*command, "--timeout", arguments->timeout,
                    command == move ? "How long to retry starting the move while a shard is "
                                      "unavailable. A move that has started has no time limit"
                                    : "How long to retry the request while a shard is unavailable");
  }
}

}  // namespace synod::ctl
