// Routes a call to a backend. The router classifies the method, determines the eligible backends
// and lets the policy pick one. The data plane consults the router once per attempt.
//
// Not thread-safe. Each worker thread has its own Router.
#ifndef SYNOD_BALANCER_POLICIES_ROUTER_H_
#define SYNOD_BALANCER_POLICIES_ROUTER_H_

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/string_view.h"
#include "balancer/policies/candidates.h"
#include "balancer/policies/policy.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"

namespace synod::balancer {

// Looks up the class of the gRPC method `path` in common/etcd/methods.h. An unknown method is
// treated as kWrite, because the leader can serve any call.
MethodClass ClassifyMethod(absl::string_view path);

struct Attempt {
  absl::string_view path;                         // /package.Service/Method
  std::vector<std::string> tried_addresses = {};  // Backends used by earlier attempts of the call.
  // Value of the request metadata named by View::hash_metadata_key, or empty.
  absl::string_view hash_key = {};
  MethodId method = MethodId::kOther;
  absl::Duration timeout = absl::InfiniteDuration();  // The client's whole timeout.
};

struct Route {
  std::shared_ptr<const View> view;  // Keeps `backend` alive.
  const Backend* backend = nullptr;  // If null, the call is rejected with `error`.
  MethodClass method_class = MethodClass::kRead;
  // The class in which the call counts as load. Differs for View::long_lived_methods.
  MethodClass load_class = MethodClass::kRead;
  // Message of the UNAVAILABLE error. Explains why each backend is unusable and suggests a fix.
  std::string error;
};

class Router {
 public:
  // Whether the view has a ready voter, from worst to best.
  enum class Readiness : uint8_t { kNone, kOnlyZeroWeights, kReady };

  // In a larger generic pool, a pick samples the backends instead of looking at each one.
  static constexpr size_t kMaxScannedBackends = 128;

  Router(std::shared_ptr<const View> view, uint64_t seed);

  // Sets the view for subsequent picks. Creates a new policy instance if the policy name changed.
  void SetView(std::shared_ptr<const View> view);

  const View& view() const { return *view_; }
  Readiness readiness() const { return readiness_; }
  // Returns the number of candidates for the first attempt of a generic call, in all zones.
  size_t active_count() const { return active_.size(); }

  // Picks the backend for an attempt.
  //
  // The candidates are the ready voters that have not yet been tried for this call. If fewer than
  // MinActiveBackends() voters are ready, ejected backends become candidates too. If there are
  // still no candidates, any call except a write may go to a backend that has lost contact with the
  // quorum, so that serializable reads keep working. Ready read replicas (non-voting members) are
  // also candidates for reads and for streams that do not write keys.
  //
  // If the leader is a candidate, it receives writes, locks and renewals (unless
  // --write-routing=policy is set) and member-specific calls (MethodClass::kMemberLocal). If the
  // leader is not a candidate, member-specific calls go to the candidate with the lowest address.
  // Snapshot calls avoid the leader unless there is no other candidate. The policy decides all
  // other cases. In generic mode (see View::generic), every call is treated as kRead.
  //
  // Under every policy, a backend with weight 0 is a candidate only if no ready backend with
  // another weight is. A call with a hash key then goes to the same candidate on every balancer, so
  // none of the following applies to it.
  //
  // If some candidates are ready and in the balancer's zone, the policy chooses only among those. A
  // backend receives a reduced share of the calls, except streams, during View::slow_start.
  // Backend::avoided_methods applies unless it would leave no candidate. If the call would have to
  // wait for the chosen backend, the policy chooses again among those that have room.
  //
  // None of this applies to a pool with View::ownership, where a call goes to its owner or nowhere.
  Route Pick(const Attempt& attempt, MonotonicTime now);

  // Returns the owner of the calls with `hash_key`, or null if there is none. Precondition: the
  // view has an ownership.
  const Backend* FindOwner(absl::string_view hash_key);

 private:
  void IndexBackends();
  void IndexOwners();
  void PickOwner(const Attempt& attempt, MonotonicTime now, Route& route);
  const Backend* PickInLargePool(const Attempt& attempt, const PickContext& context);
  const Backend* FindOwnerOfKey(const PickContext& context);
  void FindCandidates(const Attempt& attempt, MethodClass method_class);
  const Backend* FindDesignatedMember(const Attempt& attempt, MethodClass method_class) const;
  void ApplyZeroWeights();
  void DropAvoidedCandidates(const Attempt& attempt, MethodClass method_class);
  bool KeepLessCongested(const Attempt& attempt, const Backend& chosen);
  const Backend* Choose(const PickContext& context);
  absl::Span<const Backend* const> PreferLocalZone();
  const Backend* ChooseWithSlowStart(const PickContext& context);
  double SlowStartFraction(const Backend& backend, MonotonicTime now) const;

  std::shared_ptr<const View> view_;
  std::string policy_name_;
  std::unique_ptr<Policy> policy_;
  Random random_;
  Readiness readiness_ = Readiness::kNone;
  std::vector<const Backend*> active_;        // See active_count().
  std::optional<CandidateIndex> large_pool_;  // The preferred ones of `active_`, in a large pool.
  // The backends of the recent keys in a large pool, by a hash of the key.
  absl::flat_hash_map<size_t, const Backend*> key_owners_;
  std::bitset<kMethodIdCount> avoided_methods_;  // The union over all backends.
  // The number of calls that each backend may receive before it exceeds its share, by index in the
  // view. Empty unless a backend is in slow start.
  std::vector<double> slow_start_credits_;
  std::vector<const Backend*> candidates_;        // Reused between picks.
  std::vector<const Backend*> local_candidates_;  // Reused between picks.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ROUTER_H_
