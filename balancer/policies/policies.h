// Factory functions for the policies registered in policy.cc. Each policy has its own source file.
#ifndef SYNOD_BALANCER_POLICIES_POLICIES_H_
#define SYNOD_BALANCER_POLICIES_POLICIES_H_

#include <memory>

#include "balancer/policies/policy.h"

namespace synod::balancer {

// Picks the least recently used candidate. This keeps the rotation intact when a backend is added
// or removed, which a simple list index would not. Each worker thread starts with a random order,
// so that the workers do not all begin with the same backend.
std::unique_ptr<Policy> MakeRoundRobinPolicy();

// Picks a candidate uniformly at random.
std::unique_ptr<Policy> MakeRandomPolicy();

// Smooth weighted round robin, as in nginx's ngx_http_upstream_round_robin. Weights a=5, b=1, c=1
// yield the sequence "aabacaa", and any seven consecutive picks match the weights exactly. A
// candidate whose weight is unknown gets the mean of the known weights. A candidate with weight 0
// receives no calls unless all weights are 0. Unlike nginx, this policy does not lower a backend's
// weight after failures, because outlier detection already ejects failing backends.
std::unique_ptr<Policy> MakeWeightedPolicy();

// Picks the candidate with the lowest cost, defined as latency * (calls in flight + 1). Both values
// are tracked per method class (read, write, etc.). The latency is the peak EWMA estimate or the
// mean age of the calls in flight, whichever is larger. The mean age reveals a hung backend even
// though none of its calls has completed. As in Finagle, an idle backend without latency samples
// has cost 0, so that it receives one probe call. The backend's cost is then very high until the
// probe returns. Streaming calls have no meaningful latency, so they go to the backend with the
// fewest open streams.
std::unique_ptr<Policy> MakePerformancePolicy();

// Picks the candidate with the fewest in-flight calls of the same method class. If the weights
// differ, picks at random with probability proportional to weight / (calls in flight + 1). This is
// Envoy's weighted least request algorithm with active_request_bias = 1.
std::unique_ptr<Policy> MakeLeastRequestPolicy();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_POLICIES_H_
