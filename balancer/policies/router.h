// From a call to a backend: which class of method it is, who may serve it, and which of those the
// policy picks. What the data plane asks once per attempt.
//
// Thread-safety: one Router per worker, used by that worker alone.
#ifndef SYNOD_BALANCER_POLICIES_ROUTER_H_
#define SYNOD_BALANCER_POLICIES_ROUTER_H_

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/policy.h"
#include "balancer/view/view.h"
#include "common/base/random.h"

namespace synod::balancer {

// By the method table (common/etcd/methods.h). Unknown paths are kWrite, because the leader can
// serve anything.
MethodClass ClassifyMethod(absl::string_view path);

struct Attempt {
  absl::string_view path;                         // /package.Service/Method
  std::vector<std::string> tried_addresses = {};  // by earlier attempts of the same call
};

struct Route {
  std::shared_ptr<const View> view;  // keeps `backend` alive
  const Backend* backend = nullptr;  // null: refuse the call with `error`
  MethodClass method_class = MethodClass::kRead;
  std::string error;  // for UNAVAILABLE: which backends there are, why none will do, what to do
};

class Router {
 public:
  Router(std::shared_ptr<const View> view, uint64_t seed);

  // Takes effect for the next call of Pick. A new policy name makes a new policy instance.
  void SetView(std::shared_ptr<const View> view);

  // The candidates are ready voters that this call has not tried and that are not drained. With
  // fewer than MinimumInUse of them, ejected ones are used again; with none, backends that are cut
  // off from their quorum, except for writes, so that reads which allow staleness get an answer.
  // Writes (unless routed by policy) and calls about one member go to the leader when it is a
  // candidate; without it, the latter go to the first by address. A call that spares the leader
  // goes there only when there is no other candidate. All else is the policy's choice. In generic
  // mode every call is a kRead.
  Route Pick(const Attempt& attempt, absl::Duration now);

  const View& view() const { return *view_; }

 private:
  void FindCandidates(const Attempt& attempt, MethodClass method_class);
  const Backend* Choose(const PickContext& context);

  std::shared_ptr<const View> view_;
  std::string policy_name_;
  std::unique_ptr<Policy> policy_;
  Random random_;
  std::vector<const Backend*> candidates_;  // reused between picks
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ROUTER_H_
