// Implements the Standby service (protos/synod/cluster/v1/standby.proto).
#include <string>
#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/etcd/switching.h"
#include "services/api/call/call.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/standby/standby_record.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod::api {
namespace {

using cluster::v1::StandbyStatus;
using cluster::v1::SwitchRequest;

static_assert(static_cast<int>(kv::StandbyPhase::kSwitched) == StandbyStatus::SWITCHED);
static_assert(static_cast<int>(kv::StandbyStep::kAbortSwitch) == SwitchRequest::ABORT);

StandbyStatus ToStandbyStatus(Call& call, const kv::StandbyState& state, kv::Revision revision) {
  const auto view = call.backend().View();
  StandbyStatus status;
  status.set_phase(static_cast<StandbyStatus::Phase>(state.phase));
  status.mutable_position()->set_epoch(state.epoch);
  status.mutable_position()->set_revision(revision);
  status.mutable_position()->set_staged_changes(state.staged_changes);
  status.mutable_position()->set_etcd_cluster_id(static_cast<uint64_t>(state.etcd_cluster_id));
  status.set_compact_revision(view->compact_revision());
  status.set_auth_revision(static_cast<uint64_t>(state.auth_revision));
  status.set_auth_enabled(view->auth().enabled());
  status.set_cluster_uuid(call.backend().Status().cluster_uuid.ToString());
  return status;
}

absl::StatusOr<kv::StandbyState> ReadState(const kv::ReadView& view) {
  if (!view.is_readable()) return ToStatus(view.open_error());
  const auto state = view.ToReadResult(kv::ReadStandbyState(view.versions()));
  if (!state) return ToStatus(state.error());
  return *state;
}

absl::StatusOr<kv::StandbyState> RequireStandby(const kv::ReadView& view) {
  absl::StatusOr<kv::StandbyState> state = ReadState(view);
  if (!state.ok() || state->phase != kv::StandbyPhase::kNone) return state;
  return absl::FailedPreconditionError(
      "synod: this cluster is not a standby; import a snapshot of etcd with "
      "'synodctl migrate --standby'");
}

void GetStandby(Call& call, const cluster::v1::GetStandbyRequest&) {
  call.Read({.access = AdminAccess()}, [&call](const kv::ReadView& view) {
    const absl::StatusOr<kv::StandbyState> state = RequireStandby(view);
    if (!state.ok()) return call.Fail(state.status());
    call.Complete(ToStandbyStatus(call, *state, view.revision()), view.revision());
  });
}

uint64_t FenceIdInEpoch(Call& call, int64_t epoch) {
  return etcd::FenceId(call.backend().Status().cluster_uuid.ToString(), epoch);
}

void GetPhase(Call& call, const cluster::v1::GetPhaseRequest& request,
              UnfencedEtcdReports* reports) {
  if (request.has_etcd_write_age_ms()) {
    reports->Add(call.connection().host(),
                 call.backend().Now() - absl::Milliseconds(request.etcd_write_age_ms()));
  }
  const ReadOptions options{.access = {.level = kv::RequiredAccess::Level::kPublic}};
  call.Read(options, [&call](const kv::ReadView& view) {
    const absl::StatusOr<kv::StandbyState> state = ReadState(view);
    if (!state.ok()) return call.Fail(state.status());
    cluster::v1::GetPhaseResponse response;
    response.set_phase(static_cast<StandbyStatus::Phase>(state->phase));
    if (state->is_read_only()) response.set_revision(view.revision());
    response.set_fence_id(FenceIdInEpoch(call, state->epoch));
    response.set_etcd_cluster_id(static_cast<uint64_t>(state->etcd_cluster_id));
    call.Complete(response, view.revision());
  });
}

// A cluster that is no standby may have members that cannot decode the command.
void TakeStandbyStep(Call& call, const cluster::v1::StandbyPosition& from,
                     kv::StandbyRequest step) {
  if (const auto state = RequireStandby(*call.backend().View()); !state.ok())
    return call.Fail(state.status());
  step.epoch = from.epoch();
  step.revision = from.revision();
  step.staged_changes = from.staged_changes();
  step.etcd_cluster_id = static_cast<int64_t>(from.etcd_cluster_id());

  call.Write(std::move(step), [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    const auto& applied = std::get<kv::StandbyResponse>(result->response);
    cluster::v1::StandbyStepResponse response;
    response.set_is_applied(applied.is_applied);
    response.set_diverged_key(applied.diverged_key);
    *response.mutable_status() = ToStandbyStatus(call, applied.state, result->revision);
    call.Complete(response, result->revision);
  });
}

void Mirror(Call& call, cluster::v1::MirrorRequest& request) {
  call.Authorize({.access = AdminAccess()}, [&call, &request] {
    kv::StandbyRequest step{.is_partial = request.is_partial()};
    for (mvccpb::KeyValue& change : *request.mutable_changes()) {
      if (change.key().empty()) return call.Fail(ToStatus(kv::Error::kEmptyKey));
      if (change.key().size() + change.value().size() > call.options().max_request_bytes)
        return call.Fail(ToStatus(etcd::Error::kRequestTooLarge));
      step.changes.push_back({.put = {.key = std::move(*change.mutable_key()),
                                      .value = std::move(*change.mutable_value()),
                                      .lease = change.lease()},
                              .create_revision = change.create_revision(),
                              .mod_revision = change.mod_revision(),
                              .version = change.version()});
    }
    for (const auto& lease : request.leases()) {
      if (lease.id() == 0 || lease.ttl_seconds() < 0 || lease.ttl_seconds() > kv::kMaxLeaseTtl)
        return call.Fail(absl::InvalidArgumentError(
            absl::StrCat("synod: lease ", absl::Hex(lease.id()), " has an invalid ID or TTL")));
      step.leases.push_back({.id = lease.id(), .ttl = lease.ttl_seconds()});
    }
    TakeStandbyStep(call, request.from(), std::move(step));
  });
}

// Returns FailedPrecondition if the step would not be safe. An abort always is.
absl::Status CheckSwitchStep(Call& call, const SwitchRequest& request,
                             const UnfencedEtcdReports& reports) {
  const kv::ActiveAlarms alarms = call.backend().View()->alarms().active();
  if (!alarms.standby || request.step() == SwitchRequest::ABORT) return absl::OkStatus();
  if (alarms.no_space) {
    return absl::FailedPreconditionError(
        "synod: the standby has a NOSPACE alarm, and would reject writes; give it more space, and "
        "run 'synodctl alarm disarm' on it");
  }
  if (request.step() != SwitchRequest::COMMIT) return absl::OkStatus();

  if (request.fence_id() != FenceIdInEpoch(call, request.from().epoch())) {
    return absl::FailedPreconditionError(
        "synod: the command has not seen this standby's fence in etcd; list only one standby in "
        "--endpoints, and use the synodctl of the standby's release");
  }
  if (const auto host = reports.FindAfter(call.backend().Now() - etcd::kMinFenceTime)) {
    return absl::FailedPreconditionError(absl::StrCat(
        "synod: the etcd behind the balancer on ", *host,
        " accepts writes despite the fence, so it is not the etcd that the standby follows; "
        "compare --follow with that balancer's --etcd-endpoints"));
  }
  return absl::OkStatus();
}

void Switch(Call& call, const SwitchRequest& request, UnfencedEtcdReports* reports) {
  call.Authorize({.access = AdminAccess()}, [&call, &request, reports] {
    if (request.step() < SwitchRequest::BEGIN || request.step() > SwitchRequest::ABORT)
      return call.Fail(absl::InvalidArgumentError("synod: step must be BEGIN, COMMIT or ABORT"));
    if (const absl::Status status = CheckSwitchStep(call, request, *reports); !status.ok())
      return call.Fail(status);
    TakeStandbyStep(call, request.from(), {.step = static_cast<kv::StandbyStep>(request.step())});
  });
}

void AuditSwitch(const SwitchRequest& request, AuditDetails& details) {
  details.Add("step", std::string(SwitchRequest::Step_Name(request.step())));
}

}  // namespace

void RegisterStandbyService(const CallRegistry& calls, UnfencedEtcdReports* reports) {
  calls.Add(Method::kGetStandby, GetStandby);
  calls.Add(Method::kGetPhase, GetPhase, {}, reports);
  calls.Add(Method::kMirror, Mirror);
  calls.Add(Method::kSwitch, Switch, {.audit = AuditSwitch}, reports);
}

}  // namespace synod::api
