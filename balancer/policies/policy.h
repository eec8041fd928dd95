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
  absl::string_view hash_key = {};  // Empty if the call has no key. See Policy::UsesHashKey().
};

class Policy {
 public:
  virtual ~Policy() = default;

  // Returns an index into `candidates`, which must be non-empty and belong to a single View.
  virtual size_t Pick(absl::Span<const Backend* const> candidates, const PickContext& context) = 0;

  // Returns true if the policy reads PickContext::hash_key. Otherwise, the proxy does not look up
  // the key.
  virtual bool UsesHashKey() const { return false; }
};

// Creates the named policy. If `name` is unknown, returns an InvalidArgument error that lists the
// valid names.
absl::StatusOr<std::unique_ptr<Policy>> MakePolicy(absl::string_view name);

// Returns the policy names in the order used by the documentation.
std::vector<std::string> PolicyNames();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_POLICY_H_
