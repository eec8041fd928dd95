// Implements the `lease` subcommands: grant, revoke, timetolive, list and keep-alive. Their flags
// and output match etcdctl's.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/parse.h"
#include "common/etcd/errors.h"
#include "etcd/lease.grpc.pb.h"
#include "services/tools/ctl/client/lease_renewer.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

// Prints the header fields and `fields` as one flat object, as etcdctl does for lease responses.
ExitCode PrintLeaseJson(const ResponseHeader& header, const Json& fields) {
  Json object = Json::parse(ToJson(header));
  object.update(fields);
  PrintJson(object);
  return kOk;
}

std::string LeaseLabel(int64_t id) {
  return absl::StrFormat("lease %016x", id);
}

// Formats an error from a lease RPC the way etcdctl does.
absl::Status WrapLeaseError(const absl::Status& status, absl::string_view verb) {
  return {status.code(), absl::StrCat("failed to ", verb, " lease (", status.message(), ")")};
}

// Adds a subcommand that takes a lease ID argument and passes the parsed ID to `run`.
template <class Run>
CLI::App* AddLeaseIdCommand(CLI::App& lease, Action& action, const std::string& name,
                            const std::string& description, Run run) {
  auto* command = lease.add_subcommand(name, description);
  const auto id_text = std::make_shared<std::string>();
  command->add_option("lease", *id_text, "Lease ID in hexadecimal")->required();
  SetAction(command, action, [id_text, run](const Session& session) {
    const absl::StatusOr<uint64_t> id = ParseHexId(*id_text);
    if (id.ok()) return run(session, static_cast<int64_t>(*id));
    return Session::FailUsage(QuoteValue(*id_text) + " is not a hexadecimal lease ID");
  });
  return command;
}

void AddGrantCommand(CLI::App& lease, Action& action) {
  auto* command = lease.add_subcommand("grant", "Creates a lease");
  const auto ttl = std::make_shared<int64_t>(0);
  command->add_option("ttl", *ttl, "Time to live in seconds")->type_name("SECONDS")->required();
  SetAction(command, action, [ttl](const Session& session) {
    LeaseGrantRequest request;
    request.set_ttl(*ttl);
    const auto response =
        Call<Lease>(session, session.Connect(), &Lease::Stub::LeaseGrant, request);
    if (!response.ok()) return Session::Fail(WrapLeaseError(response.status(), "grant"));
    if (session.json()) {
      return PrintLeaseJson(
          response->header(),
          {{"ID", response->id()}, {"TTL", response->ttl()}, {"Error", response->error()}});
    }
    std::cout << LeaseLabel(response->id()) << " granted with TTL(" << response->ttl() << "s)\n";
    return kOk;
  });
}

ExitCode Revoke(const Session& session, int64_t id) {
  LeaseRevokeRequest request;
  request.set_id(id);
  const auto response = Call<Lease>(session, session.Connect(), &Lease::Stub::LeaseRevoke, request);
  if (!response.ok()) return Session::Fail(WrapLeaseError(response.status(), "revoke"));
  return PrintResponse(session, response, [id](const LeaseRevokeResponse&) {
    std::cout << LeaseLabel(id) << " revoked\n";
  });
}

ExitCode TimeToLive(const Session& session, int64_t id, bool with_keys) {
  LeaseTimeToLiveRequest request;
  request.set_id(id);
  request.set_keys(with_keys);
  const auto lease =
      Call<Lease>(session, session.Connect(), &Lease::Stub::LeaseTimeToLive, request);
  if (!lease.ok()) return Session::Fail(lease.status());
  if (session.json()) {
    Json keys;  // Stays null if there are no keys.
    for (const std::string& key : lease->keys()) keys.push_back(absl::Base64Escape(key));
    return PrintLeaseJson(
        lease->header(),
        {{"id", id}, {"ttl", lease->ttl()}, {"granted-ttl", lease->grantedttl()}, {"keys", keys}});
  }
  if (lease->ttl() == -1) {
    std::cout << LeaseLabel(id) << " already expired\n";
    return kOk;
  }
  std::cout << LeaseLabel(id) << " granted with TTL(" << lease->grantedttl() << "s), remaining("
            << lease->ttl() << "s)";
  if (with_keys) std::cout << ", attached keys([" << absl::StrJoin(lease->keys(), " ") << "])";
  std::cout << "\n";
  return kOk;
}

ExitCode ListLeases(const Session& session) {
  const auto response =
      Call<Lease>(session, session.Connect(), &Lease::Stub::LeaseLeases, LeaseLeasesRequest());
  if (!response.ok()) return Session::Fail(response.status());
  if (session.json()) {
    Json fields;
    fields["leases"] = Json::array();
    for (const LeaseStatus& lease : response->leases()) {
      fields["leases"].emplace_back()["id"] = lease.id();
    }
    return PrintLeaseJson(response->header(), fields);
  }
  std::cout << "found " << response->leases_size() << " leases\n";
  for (const LeaseStatus& lease : response->leases()) {
    std::cout << absl::StrFormat("%016x\n", lease.id());
  }
  return kOk;
}

// Renews the lease until it expires or is revoked. If no member responds, keeps retrying until the
// TTL has elapsed since the last successful renewal.
ExitCode KeepAlive(const Session& session, int64_t id, bool once) {
  LeaseRenewer renewer(&session, id, /*ttl=*/absl::ZeroDuration());
  for (;; absl::SleepFor(renewer.NextRenewalDelay())) {
    const auto response = renewer.Renew();
    if (!response.ok()) {
      const absl::Status& status = response.status();
      const bool is_transient = absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status);
      if (is_transient && !renewer.MayHaveExpired()) continue;
      return Session::Fail(status);
    }
    if (response->ttl() == 0 && once) {
      Session::Fail(ToStatus(etcd::Error::kLeaseNotFound));
      return kBadConnection;  // Matches etcdctl.
    }
    if (response->ttl() == 0) {
      if (session.json()) return PrintLeaseJson(response->header(), {{"ID", id}, {"TTL", 0}});
      std::cout << LeaseLabel(id) << " expired or revoked.\n";
      return kOk;
    }
    if (session.json()) {
      PrintLeaseJson(response->header(), {{"ID", id}, {"TTL", response->ttl()}});
    } else {
      std::cout << LeaseLabel(id) << " keepalived with TTL(" << response->ttl() << ")" << std::endl;
    }
    if (once) return kOk;
  }
}

}  // namespace

void AddLeaseCommands(CLI::App& app, Action& action) {
  auto* lease = app.add_subcommand("lease", "Manages leases")->require_subcommand(1);
  AddGrantCommand(*lease, action);
  AddLeaseIdCommand(*lease, action, "revoke", "Revokes a lease and deletes its attached keys",
                    Revoke);
  const auto keys = std::make_shared<bool>(false);
  AddLeaseIdCommand(
      *lease, action, "timetolive", "Prints the remaining TTL of a lease",
      [keys](const Session& session, int64_t id) { return TimeToLive(session, id, *keys); })
      ->add_flag("--keys", *keys, "List the keys attached to the lease");
  const auto once = std::make_shared<bool>(false);
  AddLeaseIdCommand(
      *lease, action, "keep-alive", "Keeps a lease alive until interrupted",
      [once](const Session& session, int64_t id) { return KeepAlive(session, id, *once); })
      ->add_flag("--once", *once, "Renew the lease once and exit");
  lease->add_subcommand("list", "Lists all active leases")->callback([&action] {
    action = ListLeases;
  });
}

}  // namespace synod::ctl
