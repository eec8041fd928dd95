// The balancers' shared settings and reports as of one view of the store, and the commands that
// change them. protos/synod/cluster/v1/balancers.proto describes the contents.
//
// Not thread-safe. The view must outlive the object.
#ifndef SYNOD_SERVICES_API_BALANCERS_SHARED_STATE_H_
#define SYNOD_SERVICES_API_BALANCERS_SHARED_STATE_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read_view.h"
#include "synod/cluster/v1/balancers.pb.h"

namespace synod::api {

// Returns FailedPrecondition, with the reason, if the cluster cannot keep shared settings.
absl::Status CheckSharesSettings(const kv::ReadView& view);

// The error of a change that was based on an earlier version.
absl::Status SettingsChangedError();

// Returns the ID of the balancer that has ReportRequest.secret.
std::string BalancerIdOf(absl::string_view secret);

class SharedBalancerState {
 public:
  // A balancer reports every minute. One that has vanished may still be serving, so commands keep
  // waiting for it. After this time, it has most likely been replaced.
  static constexpr absl::Duration kReportLifetime = absl::Minutes(10);
  static constexpr size_t kMaxBalancers = 256;  // Per user, so that none can crowd out another.
  static constexpr size_t kMaxRecordBytes = 256 << 10;  // For the settings, and for each report.
  static constexpr size_t kMaxRoutesBytes = 1 << 20;
  static constexpr int kKeptRoutesVersions = 20;

  // Returns the errors of CheckSharesSettings() and of the store. `now` is the cluster's time.
  static absl::StatusOr<SharedBalancerState> Read(const kv::ReadView& view, absl::Time now);

  const cluster::v1::SharedSettings& settings() const { return settings_; }

  // These methods fail like the RPCs, or with an error of the store.
  absl::StatusOr<std::vector<cluster::v1::BalancerReport>> ListReports() const;
  absl::StatusOr<cluster::v1::GetRoutesResponse> GetRoutes(
      const cluster::v1::GetRoutesRequest& request) const;

  // These methods return the command for a request. PlanChange() also updates settings().
  absl::StatusOr<kv::BalancerRecordsRequest> PlanChange(
      const cluster::v1::ChangeSettingsRequest& request, const std::string& author);
  absl::StatusOr<kv::BalancerRecordsRequest> PlanReport(const cluster::v1::ReportRequest& request,
                                                        const std::string& host,
                                                        const std::string& user) const;

 private:
  SharedBalancerState(const kv::ReadView* view, absl::Time now) : view_(*view), now_(now) {}

  absl::StatusOr<std::string> ReadRecord(absl::string_view name) const;
  template <class Message>
  absl::StatusOr<Message> ReadMessage(absl::string_view name) const;
  // Includes the reports that have outlived kReportLifetime.
  absl::StatusOr<std::vector<cluster::v1::BalancerReport>> ReadReports() const;
  absl::Status AddRoutes(const std::string& text, const std::string& author,
                         kv::BalancerRecordsRequest& command);

  const kv::ReadView& view_;
  absl::Time now_;
  cluster::v1::SharedSettings settings_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_BALANCERS_SHARED_STATE_H_
