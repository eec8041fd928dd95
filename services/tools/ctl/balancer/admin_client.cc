#include "services/tools/ctl/balancer/admin_client.h"

#include <iostream>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "common/grpc/outcome.h"
#include "services/tools/ctl/output/table.h"

namespace synod::ctl {
namespace {

constexpr char kAdminRemedy[] =
    "; set --admin to the --admin-grpc-listen address of a running balancer (usually port 2382)";

// Covers the longest change, which has two writes and waits for the balancers twice.
constexpr absl::Duration kBalancerWaitTime = absl::Seconds(25);

}  // namespace

absl::StatusOr<AdminClient> AdminClient::Connect(const Session& session,
                                                 const AdminEndpoint& admin) {
  auto channel = session.ConnectToAdmin(admin);
  if (channel.ok()) return AdminClient(&session, admin.endpoint, *std::move(channel));
  return absl::UnavailableError(absl::StrCat("cannot connect to ", admin.endpoint, " (",
                                             channel.status().message(), ")", kAdminRemedy));
}

absl::StatusOr<AdminClient> AdminClient::ConnectToAny(const Session& session) {
  ASSIGN_OR_RETURN(const std::vector<AdminEndpoint> admins, session.ResolveAdminEndpoints());
  absl::Status error = absl::InvalidArgumentError("--admin names no balancer");
  for (const AdminEndpoint& admin : admins) {
    absl::StatusOr<AdminClient> client = Connect(session, admin);
    if (client.ok()) return client;
    error = client.status();
  }
  return error;
}

absl::Status AdminClient::Send(
    bool waits, absl::FunctionRef<grpc::Status(Admin::Stub&, grpc::ClientContext*)> call) const {
  grpc::ClientContext context;
  context.set_deadline(session_->CommandDeadline() +
                       absl::ToChronoSeconds(waits ? kBalancerWaitTime : absl::ZeroDuration()));
  session_->AddLogin(context);
  const absl::Status status = ToAbslStatus(call(*Admin::NewStub(channel_), &context));
  if (status.ok()) return status;

  // During an outage, a client port rejects the call as unavailable, with an outcome trailer.
  if (absl::IsUnimplemented(status) ||
      context.GetServerTrailingMetadata().contains(rpc::kOutcomeKey)) {
    return absl::UnimplementedError(absl::StrCat(
        endpoint_, " is not a balancer's gRPC admin port, or runs an older release", kAdminRemedy));
  }
  return {status.code(), absl::StrCat(endpoint_, ": ", status.message(),
                                      absl::IsDeadlineExceeded(status) ? kAdminRemedy : "")};
}

ExitCode ForEachBalancer(
    const Session& session,
    absl::FunctionRef<absl::StatusOr<ExitCode>(const AdminEndpoint&, const AdminClient&)> command) {
  const auto admins = session.ResolveAdminEndpoints();
  if (!admins.ok()) return Session::Fail(admins.status());
  ExitCode exit_code = kOk;
  for (const AdminEndpoint& admin : *admins) {
    const absl::StatusOr<AdminClient> client = AdminClient::Connect(session, admin);
    if (client.ok() && admins->size() > 1)
      (session.json() ? std::cerr : std::cout) << "balancer " << admin.endpoint << "\n";
    const absl::StatusOr<ExitCode> result = client.ok() ? command(admin, *client) : client.status();
    if (!result.ok() || *result != kOk)
      exit_code = result.ok() ? *result : Session::Fail(result.status());
  }
  return exit_code;
}

std::string FormatBalancerList(const balancer::v1::BalancerList& list) {
  if (!list.error().empty())
    return absl::StrCat("\ncannot list the balancers: ", list.error(), "\n");
  if (!list.local_reason().empty())
    return absl::StrCat("\nthe balancers share no settings: ", list.local_reason(), "\n");
  if (list.balancers().empty()) return "";

  std::vector<Row> rows;
  std::string details;
  for (const balancer::v1::Balancer& balancer : list.balancers()) {
    const bool is_behind = !balancer.shortfall().empty();
    const char* const state = is_behind                        ? "behind"
                              : balancer.differences().empty() ? "current"
                                                               : "differs";
    rows.push_back({balancer.name(), state,
                    balancer.has_routes_version() ? absl::StrCat(balancer.routes_version()) : "",
                    balancer.release()});
    if (is_behind) absl::StrAppend(&details, balancer.name(), " ", balancer.shortfall(), "\n");
    for (const std::string& difference : balancer.differences())
      absl::StrAppend(&details, balancer.name(), " ", difference, "\n");
  }
  for (const std::string& override : list.overrides())
    absl::StrAppend(&details, "stored: ", override, "\n");
  return absl::StrCat("\n", FormatColumns({"BALANCER", "SETTINGS", "ROUTES", "RELEASE"}, rows),
                      details);
}

ExitCode ReportShortfalls(const balancer::v1::BalancerList& list) {
  ExitCode exit_code = kOk;
  for (const balancer::v1::Balancer& balancer : list.balancers()) {
    if (balancer.shortfall().empty()) continue;
    Session::Fail(absl::UnavailableError(
        absl::StrCat("balancer ", balancer.name(), " ", balancer.shortfall())));
    exit_code = kUnhealthy;
  }
  return exit_code;
}

ExitCode ReportConfirmations(const balancer::v1::BalancerList& list, absl::string_view verb,
                             std::ostream& notes) {
  std::vector<std::string> confirmed;
  std::string differences;
  for (const balancer::v1::Balancer& balancer : list.balancers()) {
    if (balancer.shortfall().empty()) confirmed.push_back(balancer.name());
    for (const std::string& difference : balancer.differences())
      absl::StrAppend(&differences, balancer.name(), " ", difference, "\n");
  }
  notes << verb << " " << confirmed.size() << " of " << list.balancers_size()
        << " balancers: " << absl::StrJoin(confirmed, ", ") << "\n"
        << differences << std::flush;
  return ReportShortfalls(list);
}

}  // namespace synod::ctl
