// Interface of a load balancing policy, which picks one backend from a list of candidates. The
// Router decides which backends are eligible, based on health, draining, leadership and voting
// status.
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
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "balancer/view/view.h"
#include "common/base/random.h"

namespace synod::balancer {

struct PickContext {
  MethodClass method_class = MethodClass::kRead;
  absl::Duration now;  // Monotonic time.
  Random* random = nullptr;
};

class Policy {
 public:
  virtual ~Policy() = default;

  // Returns an index into `candidates`, which must be non-empty and belong to a single View.
  virtual size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) = 0;
};

// Creates the named policy. If `name` is unknown, returns an InvalidArgument error that lists the
// valid names.
absl::StatusOr<std::unique_ptr<Policy>> MakePolicy(absl::string_view name);

// Returns the policy names in the order used by the documentation: round_robin, random, weighted,
// performance and least_request.
std::vector<std::string> PolicyNames();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_POLICY_H_
