// Reads and changes the shared settings on behalf of one request of an operator.
//
// The store authorizes each change with the operator's credentials. Only an operator with a
// certificate for the admin port borrows those of the balancer.
//
// Not thread-safe. All methods may block for a few seconds.
#ifndef SYNOD_BALANCER_ADMIN_SETTINGS_EDITOR_H_
#define SYNOD_BALANCER_ADMIN_SETTINGS_EDITOR_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "balancer/control/settings_follower.h"
#include "balancer/control/store_connection.h"
#include "synod/cluster/v1/balancers.pb.h"

namespace synod::balancer {

struct AdminCaller {
  absl::string_view interface;  // "grpc" or "console".
  std::string address;
  std::string certificate;  // The common name in the verified client certificate, if any.
  // The operator's login for the store, if any.
  std::string user = {};
  std::string password = {};
  std::string token = {};
};

// The settings and the balancers, as of one moment.
struct SharedSnapshot {
  const cluster::v1::BalancerReport& own() const { return balancers.front(); }

  std::string store_pool = {};  // This balancer's name for the store.
  cluster::v1::SharedSettings settings = {};
  std::vector<cluster::v1::BalancerReport> balancers = {};  // Begins with this balancer.
};

class SettingsEditor {
 public:
  // Changes `request`, which holds the settings of the snapshot. May run several times.
  using Edit =
      absl::FunctionRef<absl::Status(const SharedSnapshot&, cluster::v1::ChangeSettingsRequest&)>;
  using IsDone = absl::FunctionRef<bool(const cluster::v1::BalancerReport&)>;

  // The pointers must outlive the editor.
  SettingsEditor(SettingsFollower* follower, const AdminCaller* caller, const Clock* clock);

  // Returns why changes cannot be shared, or nullopt if they can. An outage is not such a reason.
  std::optional<std::string> FindLocalReason();
  // Returns an error unless the caller may change the balancer. Needs no quorum.
  absl::Status CheckOperator();

  SharedSnapshot ReadOwn() const;  // Returns a snapshot with only this balancer.
  // The remaining methods require that there is no local reason.
  absl::StatusOr<SharedSnapshot> Read();
  absl::StatusOr<cluster::v1::GetRoutesResponse> GetRoutes(std::optional<uint64_t> version);

  // Stores the result of `edit`, and starts over if another change came first. Returns the stored
  // settings. After Unavailable, the message says whether the change may have been stored.
  absl::StatusOr<cluster::v1::SharedSettings> Change(Edit edit);
  // Waits until every balancer has applied `version` and is done, or for `timeout`. Returns the
  // last snapshot either way.
  absl::StatusOr<SharedSnapshot> Await(uint64_t version, absl::Duration timeout, IsDone is_done);

 private:
  // Repeats a call on other nodes while they do not respond.
  template <class Request, class Method>
  auto ReadFromStore(StoreConnection& connection, Method method, const Request& request);
  absl::Status Explain(const absl::Status& error) const;

  SettingsFollower& follower_;
  const AdminCaller& caller_;
  const Clock* const clock_;
  const std::shared_ptr<const Control> store_;  // May be null, and then the connections are unset.
  std::optional<StoreConnection> as_operator_;
  std::optional<StoreConnection> as_balancer_;
  bool has_operator_certificate_ = false;
  bool lists_as_operator_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_SETTINGS_EDITOR_H_
