#include "services/api/balancers/shared_state.h"

#include <algorithm>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/balancer_records.h"

namespace synod::api {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::RoutesHistory;
using cluster::v1::SharedSettings;

// The names of the records.
constexpr char kSettingsRecord[] = "settings";
constexpr char kProposalRecord[] = "proposal";
constexpr char kHistoryRecord[] = "history";
constexpr char kReportRecordPrefix[] = "report.";

std::string RoutesRecord(uint64_t version) {
  return absl::StrCat("routes.", version % SharedBalancerState::kKeptRoutesVersions);
}

template <class T>
absl::StatusOr<T> ForClient(const kv::ReadView& view, absl::StatusOr<T> result) {
  if (result.ok()) return result;
  return ToStatus(view.ToReadError(result.status()));
}

absl::Status CheckRecordSize(absl::string_view what, size_t bytes, size_t max_bytes) {
  if (bytes <= max_bytes) return absl::OkStatus();
  return absl::OutOfRangeError(absl::StrCat("synod: ", what, " would have ", bytes,
                                            " bytes, which exceeds the limit of ", max_bytes));
}

bool HasExpired(const BalancerReport& report) {
  return absl::Milliseconds(report.age_ms()) > SharedBalancerState::kReportLifetime;
}

// Returns true if some balancers have the pool, and all of those know that the backend has left.
bool IsGoneEverywhere(const std::string& pool, const std::string& backend,
                      const cluster::v1::Drain& drain, const std::vector<BalancerReport>& reports) {
  bool has_witness = false;
  for (const BalancerReport& report : reports) {
    if (report.applied_version() < drain.version()) return false;
    const auto state = report.pools().find(pool);
    if (state == report.pools().end()) continue;
    const auto found = state->second.drains().find(backend);
    if (found == state->second.drains().end() || !found->second.is_missing()) return false;
    has_witness = true;
  }
  return has_witness;
}

// Deletes the drains of addresses that another server could inherit. Returns true if there were
// any.
bool DeleteObsoleteDrains(const std::vector<BalancerReport>& reports, SharedSettings& settings) {
  bool has_deleted = false;
  for (auto& [pool, overrides] : *settings.mutable_pools()) {
    auto& drains = *overrides.mutable_drains();
    for (auto next = drains.begin(); next != drains.end();) {
      const bool is_obsolete = next->second.has_discovery_revision() &&
                               IsGoneEverywhere(pool, next->first, next->second, reports);
      next = is_obsolete ? drains.erase(next) : std::next(next);
      has_deleted |= is_obsolete;
    }
  }
  return has_deleted;
}

}  // namespace

absl::Status CheckSharesSettings(const kv::ReadView& view) {
  if (view.alarms().active().standby)
    return absl::FailedPreconditionError("synod: the cluster is a standby that follows etcd");
  if (kv::RulesOf(view.cluster_version()).keeps_balancer_records) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "synod: shared settings need cluster version 3; run 'synodctl cluster-version finalize'");
}

absl::Status SettingsChangedError() {
  return absl::AbortedError("synod: the balancers' settings have changed in the meantime");
}

std::string BalancerIdOf(absl::string_view secret) {
  constexpr size_t kIdBytes = 16;
  Sha256 hash;
  hash.Add(secret);
  return absl::BytesToHexString(hash.Finish().substr(0, kIdBytes));
}

absl::StatusOr<SharedBalancerState> SharedBalancerState::Read(const kv::ReadView& view,
                                                              absl::Time now) {
  if (!view.is_readable()) return ToStatus(view.open_error());
  RETURN_IF_ERROR(CheckSharesSettings(view));

  SharedBalancerState state(&view, now);
  ASSIGN_OR_RETURN(state.settings_, state.ReadMessage<SharedSettings>(kSettingsRecord));
  ASSIGN_OR_RETURN(const int64_t version,
                   ForClient(view, kv::ReadBalancerVersion(view.versions())));
  state.settings_.set_version(static_cast<uint64_t>(version));
  return state;
}

absl::StatusOr<std::string> SharedBalancerState::ReadRecord(absl::string_view name) const {
  return ForClient(view_, kv::ReadBalancerRecord(view_.versions(), name));
}

template <class Message>
absl::StatusOr<Message> SharedBalancerState::ReadMessage(absl::string_view name) const {
  ASSIGN_OR_RETURN(const std::string bytes, ReadRecord(name));
  Message message;
  if (!message.ParseFromString(bytes)) return ToStatus(kv::Error::kUnreadable);
  return message;
}

absl::StatusOr<std::vector<BalancerReport>> SharedBalancerState::ReadReports() const {
  ASSIGN_OR_RETURN(
      const std::vector<std::string> records,
      ForClient(view_, kv::ListBalancerRecords(view_.versions(), kReportRecordPrefix)));
  std::vector<BalancerReport> reports;
  for (const std::string& bytes : records) {
    BalancerReport& report = reports.emplace_back();
    if (!report.ParseFromString(bytes)) return ToStatus(kv::Error::kUnreadable);
    report.set_age_ms(std::max<int64_t>(0, absl::ToUnixMillis(now_) - report.time_ms()));
  }
  return reports;
}

absl::StatusOr<std::vector<BalancerReport>> SharedBalancerState::ListReports() const {
  ASSIGN_OR_RETURN(std::vector<BalancerReport> reports, ReadReports());
  std::erase_if(reports, HasExpired);
  for (BalancerReport& report : reports) report.clear_user();
  return reports;
}

absl::StatusOr<cluster::v1::GetRoutesResponse> SharedBalancerState::GetRoutes(
    const cluster::v1::GetRoutesRequest& request) const {
  cluster::v1::GetRoutesResponse response;
  if (request.has_proposal_version()) {
    if (request.proposal_version() != settings_.proposal_version())
      return absl::NotFoundError("synod: these routes are not proposed");
    ASSIGN_OR_RETURN(*response.mutable_text(), ReadRecord(kProposalRecord));
    return response;
  }

  ASSIGN_OR_RETURN(*response.mutable_history(), ReadMessage<RoutesHistory>(kHistoryRecord));
  const uint64_t version = request.has_version() ? request.version() : settings_.routes_version();
  if (request.has_version() && !std::ranges::contains(response.history().entries(), version,
                                                      &RoutesHistory::Entry::version)) {
    return absl::NotFoundError(absl::StrCat("synod: the routes have no version ", version,
                                            "; list them with 'synodctl lb history'"));
  }
  ASSIGN_OR_RETURN(*response.mutable_text(), ReadRecord(RoutesRecord(version)));
  return response;
}

absl::Status SharedBalancerState::AddRoutes(const std::string& text, const std::string& author,
                                            kv::BalancerRecordsRequest& command) {
  settings_.set_routes_version(settings_.routes_version() + 1);
  ASSIGN_OR_RETURN(RoutesHistory history, ReadMessage<RoutesHistory>(kHistoryRecord));
  if (history.entries_size() == kKeptRoutesVersions)
    history.mutable_entries()->erase(history.entries().begin());
  RoutesHistory::Entry& entry = *history.add_entries();
  entry.set_version(settings_.routes_version());
  entry.set_time_ms(absl::ToUnixMillis(now_));
  entry.set_author(author);
  entry.set_bytes(text.size());

  command.records.push_back({RoutesRecord(entry.version()), text});
  command.records.push_back({kHistoryRecord, history.SerializeAsString()});
  return absl::OkStatus();
}

absl::StatusOr<kv::BalancerRecordsRequest> SharedBalancerState::PlanChange(
    const cluster::v1::ChangeSettingsRequest& request, const std::string& author) {
  if (request.settings().version() != settings_.version()) return SettingsChangedError();
  RETURN_IF_ERROR(CheckRecordSize("the routes", request.routes().size() + request.proposal().size(),
                                  kMaxRoutesBytes));
  RETURN_IF_ERROR(CheckRecordSize("the drains and weights", request.settings().ByteSizeLong(),
                                  kMaxRecordBytes));

  settings_.set_version(settings_.version() + 1);
  *settings_.mutable_pools() = request.settings().pools();
  kv::BalancerRecordsRequest command{.new_version = static_cast<int64_t>(settings_.version())};
  if (request.has_routes()) RETURN_IF_ERROR(AddRoutes(request.routes(), author, command));
  if (request.has_proposal() || request.settings().proposal_version() == 0) {
    settings_.set_proposal_version(request.has_proposal() ? settings_.version() : 0);
    command.records.push_back({kProposalRecord, request.proposal()});
  }

  for (const std::string& id : request.forgotten_ids())
    command.records.push_back({absl::StrCat(kReportRecordPrefix, id), ""});
  command.records.push_back({kSettingsRecord, settings_.SerializeAsString()});
  return command;
}

absl::StatusOr<kv::BalancerRecordsRequest> SharedBalancerState::PlanReport(
    const cluster::v1::ReportRequest& request, const std::string& host,
    const std::string& user) const {
  const std::string id = BalancerIdOf(request.secret());
  const std::string record_name = absl::StrCat(kReportRecordPrefix, id);
  if (!request.has_report()) return kv::BalancerRecordsRequest{.records = {{record_name, ""}}};

  BalancerReport own = request.report();
  own.set_id(id);
  own.set_host(host);
  own.set_user(user);
  own.set_time_ms(absl::ToUnixMillis(now_));
  RETURN_IF_ERROR(CheckRecordSize("the report", own.ByteSizeLong(), kMaxRecordBytes));
  kv::BalancerRecordsRequest command{.records = {{record_name, own.SerializeAsString()}}};

  ASSIGN_OR_RETURN(std::vector<BalancerReport> reports, ReadReports());
  std::erase_if(reports, [&](const BalancerReport& other) {
    if (other.id() == id) return true;
    const bool is_replaced = request.replaces_predecessor() && other.name() == own.name() &&
                             other.host() == host && other.user() == user;
    if (!is_replaced && !HasExpired(other)) return false;
    command.records.push_back({absl::StrCat(kReportRecordPrefix, other.id()), ""});
    return true;
  });
  if (std::cmp_greater_equal(std::ranges::count(reports, user, &BalancerReport::user),
                             kMaxBalancers)) {
    return absl::OutOfRangeError(absl::StrCat("synod: the cluster already lists ", kMaxBalancers,
                                              " balancers; see 'synodctl lb status'"));
  }
  reports.push_back(std::move(own));

  SharedSettings settings = settings_;
  if (DeleteObsoleteDrains(reports, settings))
    command.records.push_back({kSettingsRecord, settings.SerializeAsString()});
  // A new version also makes a balancer that was removed by mistake report again.
  if (command.records.size() > 1)
    command.new_version = static_cast<int64_t>(settings.version()) + 1;
  return command;
}

}  // namespace synod::api
