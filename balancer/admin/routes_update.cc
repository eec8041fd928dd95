#include "balancer/admin/routes_update.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "balancer/admin/balancer_list.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"

namespace synod::balancer {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::ChangeSettingsRequest;

// A balancer waits up to 2 s for the backends of new pools, both to validate and to apply routes.
constexpr absl::Duration kRoutesWaitTime = absl::Seconds(5);

absl::Status CheckBaseVersion(const SharedSnapshot& snapshot, uint64_t base_version) {
  if (snapshot.settings.routes_version() == base_version) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "the stored routes are at version ", snapshot.settings.routes_version(), ", not ",
      base_version, ", so nothing was stored; compare your file with 'synodctl lb history ",
      snapshot.settings.routes_version(), "'"));
}

absl::Status CheckProposalIsCurrent(const SharedSnapshot& snapshot, uint64_t proposal) {
  if (snapshot.settings.proposal_version() == proposal) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "another operator is applying routes, so nothing was stored; see 'synodctl lb history'");
}

// Returns the first balancer's objection to the proposal, or OK.
absl::Status FindObjection(const SharedSnapshot& snapshot, uint64_t proposal) {
  for (const BalancerReport& report : snapshot.balancers) {
    const BalancerReport::Result& result = report.routes().proposal();
    if (result.version() != proposal || result.error().empty()) continue;
    return absl::InvalidArgumentError(EscapeForDisplay(
        absl::StrCat("balancer ", report.name(),
                     " rejects the routes, so nothing was stored: ", result.error())));
  }
  return absl::OkStatus();
}

// A proposal that stays behind is harmless, and the next one replaces it.
void WithdrawProposal(SettingsEditor& editor, uint64_t proposal) {
  const auto withdraw = [proposal](const SharedSnapshot& snapshot, ChangeSettingsRequest& change) {
    change.mutable_settings()->clear_proposal_version();
    change.set_description("withdraw the proposed routes");
    return CheckProposalIsCurrent(snapshot, proposal);
  };
  editor.Change(withdraw).IgnoreError();
}

}  // namespace

absl::StatusOr<v1::BalancerList> UpdateRoutes(SettingsEditor& editor, SettingsTarget& own,
                                              const v1::ApplyRoutesRequest& request,
                                              const cluster::v1::GetRoutesResponse& current) {
  if (const absl::Status status = own.CheckRoutes(request.text()); !status.ok())
    return absl::InvalidArgumentError(absl::StrCat("invalid routes: ", status.message()));

  // Another version with the same text would leave a rollback with nothing to undo.
  const auto& history = current.history().entries();
  const bool is_unchanged = !history.empty() && request.text() == current.text() &&
                            history.rbegin()->version() == request.base_version();

  const auto propose = [&request](const SharedSnapshot& snapshot, ChangeSettingsRequest& change) {
    change.set_proposal(request.text());
    change.set_description("propose routes");
    return CheckBaseVersion(snapshot, request.base_version());
  };
  ASSIGN_OR_RETURN(const cluster::v1::SharedSettings proposed, editor.Change(propose));
  const uint64_t proposal = proposed.proposal_version();

  // A balancer that does not respond must not block a change. It is named at the end.
  const auto has_validated = [proposal](const BalancerReport& report) {
    return !report.has_routes() || report.routes().proposal().version() >= proposal;
  };
  ASSIGN_OR_RETURN(const SharedSnapshot validated,
                   editor.Await(proposal, kRoutesWaitTime, has_validated));
  RETURN_IF_ERROR(CheckBaseVersion(validated, request.base_version()));
  RETURN_IF_ERROR(CheckProposalIsCurrent(validated, proposal));
  if (const absl::Status objection = FindObjection(validated, proposal);
      !objection.ok() || request.dry_run() || is_unchanged) {
    WithdrawProposal(editor, proposal);
    RETURN_IF_ERROR(objection);
    Expectation expected{.settings_version = proposal};
    if (!request.dry_run()) expected.routes_version = request.base_version();
    return DescribeBalancers(validated, expected);
  }

  const auto commit = [&request](const SharedSnapshot& snapshot, ChangeSettingsRequest& change) {
    change.set_routes(request.text());
    change.mutable_settings()->clear_proposal_version();
    change.set_description(absl::StrCat("routes version ", request.base_version() + 1));
    return CheckBaseVersion(snapshot, request.base_version());
  };
  ASSIGN_OR_RETURN(const cluster::v1::SharedSettings stored, editor.Change(commit));

  const auto has_tried = [version = stored.routes_version()](const BalancerReport& report) {
    return !report.has_routes() || report.routes().version() >= version ||
           report.routes().failure().version() >= version;
  };
  ASSIGN_OR_RETURN(const SharedSnapshot applied,
                   editor.Await(stored.version(), kRoutesWaitTime, has_tried));
  v1::BalancerList list = DescribeBalancers(
      applied, {.settings_version = stored.version(), .routes_version = stored.routes_version()});
  list.set_routes_version(stored.routes_version());
  return list;
}

}  // namespace synod::balancer
