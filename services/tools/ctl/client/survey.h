// Collects the views of all members for diagnosis::Diagnose().
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_SURVEY_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_SURVEY_H_

#include <grpcpp/grpcpp.h>

#include <map>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "common/diagnosis/evidence.h"
#include "services/tools/ctl/client/session.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::ctl {

// Returns the node's current view of the cluster. The view is the first message of a WatchView
// stream. Balancers use the same RPC. The view has a `restriction` and omits the members if the
// node is still starting or requires authentication. If `channel` holds an error, returns that
// error.
absl::StatusOr<cluster::v1::View> FetchView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel);

// Like FetchView(), but logs in and tries again if that can lift a restriction.
absl::StatusOr<cluster::v1::View> FetchFullestView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel);

// Returns an error with a remedy if `view` has a restriction.
absl::Status CheckUnrestricted(const cluster::v1::View& view);
// Likewise for a view that FetchFullestView() has returned for `session`.
absl::Status CheckUnrestricted(const Session& session, const cluster::v1::View& view);

// Returns Unavailable unless every member, and every other address in `evidence`, has responded.
absl::Status CheckReachedAll(const diagnosis::Evidence& evidence);

class Survey {
 public:
  // `session` must outlive the survey.
  explicit Survey(const Session* session) : session_(*session) {}

  // Queries the session's endpoints concurrently, and then the members that they list. The result
  // has one observation per address, with the members' own addresses last. An endpoint may be a
  // balancer, so a member can appear twice (see diagnosis::BuildRoster()). The members are
  // remembered, so that a later call reaches them even if all endpoints are down.
  //
  // Fails only if a node rejects the user's credentials. Authentication needs a quorum. Without
  // one, the survey continues with the restricted views that anonymous clients receive.
  absl::StatusOr<diagnosis::Evidence> Run();

 private:
  const Session& session_;
  std::map<std::string, diagnosis::Observation> members_;  // From the last run, keyed by address.
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_SURVEY_H_
