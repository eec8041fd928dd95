#include "services/api/balancers/balancers_service.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "services/api/auth/passwords.h"
#include "services/api/balancers/shared_state.h"
#include "services/api/call/password_work.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

namespace v1 = cluster::v1;

// Who may call a method while authentication is enabled.
enum class Audience : uint8_t { kEveryone, kUsers, kManagers };

absl::Status NotAManagerError() {
  return absl::PermissionDeniedError(
      "synod: permission denied: this needs the role root or synod-balancer, or a certificate in "
      "--trusted-balancer-cn");
}

// A balancer needs no user for its certificate, so the usual checks would be too strict.
absl::Status CheckAudience(const Call& call, const kv::AuthStore& auth, Audience audience) {
  if (!auth.enabled() || audience == Audience::kEveryone) return absl::OkStatus();
  ASSIGN_OR_RETURN(const kv::Principal principal, call.authorizer().Authenticate(auth));
  if (audience == Audience::kUsers || IsTrustedAsBalancer(auth.FindUser(principal.user)))
    return absl::OkStatus();

  // A balancer must not lend its certificate to the calls that it forwards.
  const bool has_trusted_certificate =
      !call.HasMetadata(etcd::kForwardedKey) &&
      std::ranges::contains(call.options().trusted_balancer_names, call.connection().peer_name());
  return has_trusted_certificate ? absl::OkStatus() : NotAManagerError();
}

// Runs `serve` on a thread pool, and fails the call if it returns an error.
void WithSharedState(Call& call, Audience audience, bool linearizable,
                     std::function<absl::Status(SharedBalancerState&, const kv::ReadView&)> serve) {
  const ReadOptions options{.access = {.level = kv::RequiredAccess::Level::kPublic},
                            .linearizable = linearizable,
                            .kind = ReadKind::kRange};
  call.Read(options, [&call, audience, serve = std::move(serve)](const kv::ReadView& view) {
    const auto run = [&]() -> absl::Status {
      RETURN_IF_ERROR(CheckAudience(call, view.auth(), audience));
      auto state = SharedBalancerState::Read(view, call.environment().ClusterTime());
      return state.ok() ? serve(*state, view) : state.status();
    };
    if (const absl::Status status = run(); !status.ok()) call.Fail(status);
  });
}

// Ends the read, and writes `command` on the member's own authority. `respond` receives the version
// of the settings after the command.
void WriteRecords(Call& call, kv::BalancerRecordsRequest command,
                  std::function<void(uint64_t version, kv::Revision)> respond) {
  call.reader().Finish();
  call.PostToLoop([&call, command = std::move(command), respond = std::move(respond)] {
    call.DetachFromClient();
    call.Write(command, [&call, respond](const absl::StatusOr<kv::Result>& result) {
      if (!result.ok()) return call.Fail(result.status());
      const auto& response = std::get<kv::BalancerRecordsResponse>(result->response);
      if (response.is_applied)
        return respond(static_cast<uint64_t>(response.version), result->revision);
      call.Fail(SettingsChangedError());
    });
  });
}

void GetSettings(Call& call, const v1::GetSettingsRequest&) {
  WithSharedState(call, Audience::kEveryone, /*linearizable=*/false,
                  [&call](SharedBalancerState& state, const kv::ReadView& view) {
                    call.Respond(state.settings(), view.revision());
                    return absl::OkStatus();
                  });
}

void ListBalancers(Call& call, const v1::ListBalancersRequest&) {
  const auto list = [&call](SharedBalancerState& state, const kv::ReadView& view) -> absl::Status {
    v1::ListBalancersResponse response;
    *response.mutable_settings() = state.settings();
    ASSIGN_OR_RETURN(auto reports, state.ListReports());
    response.mutable_balancers()->Assign(reports.begin(), reports.end());
    for (const auto& [name, host] : call.environment().balancers.ListUnconfirmed()) {
      if (std::ranges::contains(reports, name, &v1::BalancerReport::name)) continue;
      v1::BalancerReport& report = *response.add_balancers();
      report.set_name(name);
      report.set_host(host);
      report.set_cannot_report(true);
    }
    call.Respond(std::move(response), view.revision());
    return absl::OkStatus();
  };
  WithSharedState(call, Audience::kUsers, /*linearizable=*/false, list);
}

void GetRoutes(Call& call, const v1::GetRoutesRequest& request) {
  WithSharedState(
      call, Audience::kManagers, /*linearizable=*/false,
      [&call, &request](SharedBalancerState& state, const kv::ReadView& view) -> absl::Status {
        ASSIGN_OR_RETURN(v1::GetRoutesResponse response, state.GetRoutes(request));
        call.Respond(std::move(response), view.revision());
        return absl::OkStatus();
      });
}

void ChangeSettings(Call& call, const v1::ChangeSettingsRequest& request) {
  const auto change = [&](SharedBalancerState& state, const kv::ReadView&) -> absl::Status {
    std::string author = call.authorizer().admitted_principal().user;
    if (!request.operator_name().empty())
      author = absl::StrCat(request.operator_name(), author.empty() ? "" : " via ", author);
    ASSIGN_OR_RETURN(kv::BalancerRecordsRequest command, state.PlanChange(request, author));
    WriteRecords(call, std::move(command),
                 [&call, settings = state.settings()](uint64_t, kv::Revision revision) {
                   call.Complete(settings, revision);
                 });
    return absl::OkStatus();
  };
  WithSharedState(call, Audience::kManagers, /*linearizable=*/true, change);
}

void AuditChangeSettings(const v1::ChangeSettingsRequest& request, AuditDetails& details) {
  details.Add("change", request.description());
  if (!request.operator_name().empty()) details.Add("operator", request.operator_name());
}

void ReportBalancer(Call& call, v1::ReportRequest& request) {
  // A balancer's client has the balancer's address, and could take its place in the list.
  if (call.HasMetadata(kClientKey))
    return call.Fail(absl::PermissionDeniedError("synod: a balancer must report to a node itself"));

  const auto record = [&](SharedBalancerState& state, const kv::ReadView& view) -> absl::Status {
    // A caller that cannot read the proposed routes must not be able to reject them.
    if (request.report().routes().has_proposal() &&
        !CheckAudience(call, view.auth(), Audience::kManagers).ok())
      return NotAManagerError();
    ASSIGN_OR_RETURN(kv::BalancerRecordsRequest command,
                     state.PlanReport(request, call.connection().host(),
                                      call.authorizer().admitted_principal().user));
    WriteRecords(call, std::move(command), [&](uint64_t version, kv::Revision revision) {
      v1::ReportResponse response;
      response.set_id(BalancerIdOf(request.secret()));
      response.set_settings_version(version);
      call.Complete(response, revision);
    });
    return absl::OkStatus();
  };
  WithSharedState(call, Audience::kUsers, /*linearizable=*/true, record);
}

void CheckOperator(Call& call, v1::CheckOperatorRequest& request) {
  const auto finish = [&call](const absl::Status& status) {
    if (!status.ok()) return call.Fail(status);
    call.Complete(v1::CheckOperatorResponse(), call.backend().View()->revision());
  };
  const ReadOptions options{.access = {.level = kv::RequiredAccess::Level::kPublic},
                            .linearizable = false};
  call.Authorize(options, [&call, &request, finish] {
    const auto view = call.backend().View();
    if (!view->auth().enabled() || request.name().empty())
      return finish(CheckAudience(call, view->auth(), Audience::kManagers));

    const kv::User* const user = view->auth().FindUser(request.name());
    const bool is_manager = IsTrustedAsBalancer(user);
    SchedulePasswordCheck(call, request.name(), user, request.mutable_password(),
                          [is_manager, finish](const std::string& /*verified_hash*/) {
                            finish(is_manager ? absl::OkStatus() : NotAManagerError());
                          });
  });
}

void AuditCheckOperator(const v1::CheckOperatorRequest& request, AuditDetails& details) {
  details.Add("target_user", request.name());
  details.login = request.name();
}

}  // namespace

void RegisterBalancersService(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kGetSettings, GetSettings);
  calls.Add(kListBalancers, ListBalancers);
  calls.Add(kGetRoutes, GetRoutes);
  calls.Add(kChangeSettings, ChangeSettings, {.audit = AuditChangeSettings});
  calls.Add(kReportBalancer, ReportBalancer);
  calls.Add(kCheckOperator, CheckOperator, {.audit = AuditCheckOperator, .wipe = WipeRequest});
}

}  // namespace synod::api
