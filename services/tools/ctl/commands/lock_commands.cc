// The lock and elect commands. Flags and output match etcdctl. A Session holds synodctl's
// connection settings; unlike an etcd session, it has no lease. The lease belongs to
// LongRunningCommand.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "services/tools/ctl/client/long_running_command.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/child_program.h"
#include "services/tools/ctl/commands/commands.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

constexpr int64_t kElectionTtlSeconds = 60;

void Print(const Session& session, const pb::RangeResponse& response) {
  if (session.json()) {
    std::cout << ToJson(response) << std::endl;
    return;
  }
  for (const mvccpb::KeyValue& kv : response.kvs()) {
    std::cout << kv.key() << "\n" << kv.value() << std::endl;
  }
}

// Prints the key of the lock holder or the elected leader. The format matches the `get` command.
absl::Status PrintOwnerKey(RetryingClient& client, const std::string& key) {
  pb::RangeRequest request;
  request.set_key(key);
  const auto response = client.Call<pb::KV>(&pb::KV::Stub::Range, request);
  if (response.ok()) Print(client.session(), *response);
  return response.status();
}

// Prints `key`, then keeps the lock (or remains the leader) until a signal arrives or the key
// is lost.
ExitCode HoldUntilSignal(LongRunningCommand& command, const std::string& key,
                         absl::string_view expired_message) {
  if (const absl::Status status = PrintOwnerKey(command.client(), key); !status.ok()) {
    return Session::Fail(status);
  }
  command.WatchKey(key);
  const LongRunningCommand::ExitReason reason = command.Wait();
  if (reason == LongRunningCommand::ExitReason::kLeaseExpired)
    return Session::Fail(absl::UnknownError(expired_message));
  if (reason == LongRunningCommand::ExitReason::kKeyDeleted)
    return Session::Fail(absl::UnknownError(kKeyDeletedMessage));
  const absl::Status status = command.Revoke();
  return status.ok() ? kOk : Session::Fail(status);
}

// --- lock --------------------------------------------------------------------------------------

struct LockFlags {
  std::string name;
  std::vector<std::string> program_argv;  // The program to run while holding the lock, if any.
  int64_t ttl_seconds = 10;
};

// The program must not outlive the lock.
ExitCode RunUnderLock(LongRunningCommand& command, const std::vector<std::string>& program,
                      const v3lockpb::LockResponse& lock) {
  command.WatchKey(lock.key());
  const LockHolder holder = {.ttl = command.ttl(),
                             .expiry = [&] { return command.lease_expiry(); },
                             .is_key_deleted = [&] { return command.IsKeyDeleted(); },
                             .next_signal = [&] { return command.TakeSignal(); },
                             .was_interrupted = [&] { return command.was_interrupted(); }};
  const ExitCode code = RunProgram(program,
                                   {absl::StrCat("ETCD_LOCK_KEY=", lock.key()),
                                    absl::StrCat("ETCD_LOCK_REV=", lock.header().revision())},
                                   &holder);
  if (code != kOk && command.MayHaveLostLease()) return code;  // The cluster may be unreachable.
  const absl::Status revoke_status = command.Revoke();
  return code != kOk || revoke_status.ok() ? code : Session::Fail(revoke_status);
}

ExitCode Lock(const Session& session, const LockFlags& flags) {
  if (flags.name.empty()) {
    return Session::FailUsage("lock takes a lock name argument and an optional command to execute");
  }
  if (flags.ttl_seconds < 1) return Session::FailUsage("--ttl must be at least one second");
  const auto command = LongRunningCommand::Start(&session, flags.ttl_seconds);
  if (!command.ok()) return Session::Fail(command.status());
  v3lockpb::LockRequest request;
  request.set_name(flags.name);
  request.set_lease((*command)->lease());
  v3lockpb::LockResponse lock;
  const absl::Status status = (*command)->Call([&](const auto& channel, auto* context) {
    return v3lockpb::Lock::NewStub(channel)->Lock(context, request, &lock);
  });
  if (!status.ok()) {
    (*command)->Revoke().IgnoreError();  // If this fails, the lease will still expire.
    return Session::Fail(status);
  }
  if (flags.program_argv.empty()) {
    return HoldUntilSignal(**command, lock.key(), "session expired");
  }
  return RunUnderLock(**command, flags.program_argv, lock);
}

// --- elect -------------------------------------------------------------------------------------

struct ElectFlags {
  std::vector<std::string> arguments;  // The election name and an optional value to propose.
  bool listen = false;
  int64_t ttl_seconds = kElectionTtlSeconds;
};

ExitCode Campaign(const Session& session, const ElectFlags& flags) {
  if (flags.ttl_seconds < 1) return Session::FailUsage("--ttl must be at least one second");
  const auto command = LongRunningCommand::Start(&session, flags.ttl_seconds);
  if (!command.ok()) return Session::Fail(command.status());
  v3electionpb::CampaignRequest request;
  request.set_name(flags.arguments[0]);
  request.set_value(flags.arguments[1]);
  request.set_lease((*command)->lease());
  v3electionpb::CampaignResponse response;
  const absl::Status status = (*command)->Call([&](const auto& channel, auto* context) {
    return v3electionpb::Election::NewStub(channel)->Campaign(context, request, &response);
  });
  if (!status.ok()) {
    (*command)->Revoke().IgnoreError();  // If this fails, the lease will still expire.
    return Session::Fail(status);
  }
  return HoldUntilSignal(**command, response.leader().key(), "elect: session expired");
}

// Prints each new leader's key and value. Nothing is printed twice, even if the stream fails over
// to another server.
ExitCode Observe(const Session& session, const std::string& name) {
  if (const auto channel = session.Connect(); !channel.ok()) {
    return Session::Fail(channel.status());
  }
  const auto command = LongRunningCommand::Start(&session, 0);
  if (!command.ok()) return Session::Fail(command.status());
  v3electionpb::LeaderRequest request;
  request.set_name(name);
  int64_t last_revision = 0;
  const absl::Status status = (*command)->Call([&](const auto& channel, auto* context) {
    const auto stream = v3electionpb::Election::NewStub(channel)->Observe(context, request);
    for (v3electionpb::LeaderResponse leader; stream->Read(&leader);) {
      if (leader.kv().mod_revision() <= last_revision) continue;
      last_revision = leader.kv().mod_revision();
      pb::RangeResponse response;
      *response.mutable_header() = leader.header();
      *response.add_kvs() = leader.kv();
      Print(session, response);
    }
    return stream->Finish();
  });
  if (absl::IsCancelled(status)) return kOk;
  if (status.ok()) return Session::Fail(absl::UnknownError("elect: observer lost"));
  return Session::Fail({status.code(), absl::StrCat("elect: observer lost: ", status.message())});
}

ExitCode Elect(const Session& session, const ElectFlags& flags) {
  const size_t count = flags.arguments.size();
  if (count != 1 && count != 2) {
    return Session::FailUsage(
        "elect takes one election name argument and an optional proposal argument");
  }
  if (count == 1 && !flags.listen) return Session::FailUsage("no proposal argument but -l not set");
  if (count == 2 && flags.listen) return Session::FailUsage("proposal given but -l is set");
  return flags.listen ? Observe(session, flags.arguments[0]) : Campaign(session, flags);
}

}  // namespace

void AddLockCommands(CLI::App& app, const std::vector<std::string>& program, Action& action) {
  auto* lock = app.add_subcommand(
      "lock",
      "Acquires a named lock and holds it until interrupted, or until the given command exits");
  const auto lock_flags = std::make_shared<LockFlags>();
  lock->add_option("name", lock_flags->name, "Lock name");
  lock->add_option("program", lock_flags->program_argv,
                   "Command to run while holding the lock (after --)");
  lock->add_option("--ttl", lock_flags->ttl_seconds, "TTL of the lock's lease in seconds")
      ->type_name("SECONDS")
      ->capture_default_str();
  lock->callback([lock_flags, &program, &action] {
    lock_flags->program_argv.insert(lock_flags->program_argv.end(), program.begin(), program.end());
    LongRunningCommand::BlockSignals();
    action = [lock_flags](const Session& session) { return Lock(session, *lock_flags); };
  });

  auto* elect = app.add_subcommand("elect", "Observes or participates in a leader election");
  const auto elect_flags = std::make_shared<ElectFlags>();
  elect->add_option(
      "election", elect_flags->arguments,
      "Election name, followed by the value to publish if elected (not needed with --listen)");
  elect->add_flag("-l,--listen", elect_flags->listen,
                  "Observe the election and print each new leader");
  elect->add_option("--ttl", elect_flags->ttl_seconds, "TTL of the candidate's lease in seconds")
      ->type_name("SECONDS")
      ->capture_default_str();
  elect->callback([elect_flags, &action] {
    LongRunningCommand::BlockSignals();
    action = [elect_flags](const Session& session) { return Elect(session, *elect_flags); };
  });
}

}  // namespace synod::ctl
