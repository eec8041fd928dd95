// Interface of a load balancing policy, which picks one backend from a list of candidates. The
// Router decides which backends are eligible, based on health, draining, leadership, voting
// status and zones. To add a policy, put its source file in this directory and add one line to the
// list in policy.cc.
//
// Each worker thread has its own Policy object, which is replaced only when the configured policy
// changes. A policy's state, such as the round-robin order, refers to backends by address. The
// state therefore stays valid when a new View (a snapshot of the backends) is published.
//
// Not thread-safe. Policies are deterministic and take the current time and the random number
// generator from the PickContext.
#ifndef SYNOD_BALANCER_POLICIES_POLICY_H_
#define SYNOD_BALANCER_POLICIES_POLICY_H_

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"

namespace synod::balancer {

struct PickContext {
  MethodClass method_class = MethodClass::kRead;
  MonotonicTime now;
  Random* random = nullptr;
  absl::string_view hash_key = {};  // Empty if the call has no key. See PolicyNeeds::hash_key.
};

// The inputs that a policy depends on. Other code consults these fields instead of the policy's
// name, so that a new policy requires no change outside this directory.
struct PolicyNeeds {
  bool hash_key = false;      // The proxy must look up PickContext::hash_key.
  bool weights = false;       // The policy reads Backend::weight. The Router applies weight 0.
  bool load_weights = false;  // Without static weights, Backend::weight follows the reported load.
  bool costs = false;         // The policy reads MethodClassStats::cost.
  // The control plane must set Backend::avoided_methods. A policy that prefers fast backends needs
  // this, because it also prefers a backend that fails quickly.
  bool method_avoidance = false;
};

class CandidateIndex;

class Policy {
 public:
  virtual ~Policy() = default;

  // Returns an index into `candidates`, which must be non-empty and belong to a single View.
  virtual size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) = 0;

  // Replaces Pick() for a call without a hash key if there are too many candidates to look at each
  // one. Takes at most logarithmic time. By default, applies Pick() to a small random sample.
  virtual const Backend* Draw(const CandidateIndex& candidates, const PickContext& context);

  virtual PolicyNeeds needs() const { return {}; }
};

// Creates the named policy. If `name` is unknown, returns an InvalidArgument error that lists the
// valid names.
absl::StatusOr<std::unique_ptr<Policy>> MakePolicy(absl::string_view name);

// Returns the needs of the named policy, or no needs if `name` is unknown.
PolicyNeeds NeedsOfPolicy(absl::string_view name);

// Returns the policy names in the order used by the documentation.
std::vector<std::string> PolicyNames();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_POLICY_H_
