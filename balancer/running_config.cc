#include "balancer/running_config.h"

#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/config/admin_trust.h"
#include "common/base/status_macros.h"

namespace synod::balancer {

std::vector<TlsFlagGroup> TlsFlagGroups(const Options& options) {
  std::vector<TlsFlagGroup> groups = {{"", options.client_tls}, {"admin-", options.admin_tls}};
  for (const PoolOptions& pool : options.pools) {
    const std::string& name = pool.control.pool;
    const std::string prefix = name == kDefaultPool ? "backend-"
                               : name == kEtcdPool  ? "etcd-"
                                                    : "pools." + name + ".backend-";
    groups.push_back({prefix, pool.tls});
  }
  return groups;
}

absl::Status RunningConfig::Load(const Options& options) {
  const absl::MutexLock lock(&mutex_);
  RETURN_IF_ERROR(Apply(options, stored_routes_));
  own_ = options;
  digest_ = options.routing_digest;
  return absl::OkStatus();
}

absl::Status RunningConfig::ApplyRoutes(const std::string& text) {
  const absl::MutexLock lock(&mutex_);
  RETURN_IF_ERROR(Apply(own_, text));
  stored_routes_ = text;
  return absl::OkStatus();
}

absl::Status RunningConfig::Apply(const Options& own,
                                  const std::optional<std::string>& stored_routes) {
  ASSIGN_OR_RETURN(const Options options,
                   stored_routes ? own.with_stored_routes(*stored_routes) : own);
  RETURN_IF_ERROR(pools_.Configure(options.pools, options.routes));

  certificates_.SetGroups(TlsFlagGroups(options));
  for (const std::string& warning : options.warnings)
    log_->Warn("questionable setting").With("reason", warning);
  return absl::OkStatus();
}

// A balancer that does not use the routes yet can still tell whether they are valid.
absl::Status RunningConfig::CheckRoutes(const std::string& text) {
  const absl::MutexLock lock(&mutex_);
  ASSIGN_OR_RETURN(const Options options, own_.with_stored_routes(text));
  return uses_stored_routes_ ? pools_.Check(options.pools, options.routes) : absl::OkStatus();
}

void RunningConfig::ApplyOverrides(const cluster::v1::SharedSettings& settings) {
  const absl::MutexLock lock(&mutex_);
  pools_.SetOverrides(settings);
}

bool RunningConfig::TrustsAdminCertificates() {
  const absl::MutexLock lock(&mutex_);
  return AdmitsOnlyOperators(own_);
}

void RunningConfig::WithPools(absl::FunctionRef<void(PoolSet&)> use) {
  const absl::MutexLock lock(&mutex_);
  use(pools_);
}

void RunningConfig::SetReloadStatus(const absl::Status& status) {
  const absl::MutexLock lock(&mutex_);
  reload_status_ = status;
  PublishStatus();
}

void RunningConfig::SetRoutesStatus(const absl::Status& status) {
  const absl::MutexLock lock(&mutex_);
  routes_status_ = {status.code(), absl::StrCat("stored routes: ", status.message())};
  PublishStatus();
}

// Either way, the balancer runs with other settings than its operator has given it.
void RunningConfig::PublishStatus() {
  pools_.SetReloadStatus(reload_status_.ok() ? routes_status_ : reload_status_);
}

void RunningConfig::Describe(cluster::v1::BalancerReport& report) const {
  report.set_config_digest(digest_);
  pools_.Report(report);
}

}  // namespace synod::balancer
