// Simulates traffic in virtual time to check how quickly the "performance" policy reacts to slow or
// failing backends, and how independent balancers affect each other.
#include <algorithm>
#include <cmath>
#include <functional>
#include <queue>
#include <vector>

#include "balancer/policies/policy.h"
#include "gtest/gtest.h"
#include "tests/unit/balancer/backends.h"

namespace synod::balancer {
namespace {

struct Response {
  absl::Duration latency;
  CallResult result = CallResult::kCompleted;
};

// Models one backend. Returns the response to a call that starts at `now`.
using Server = std::function<Response(MonotonicTime now, Random& random)>;

class Simulation {
 public:
  struct Options {
    std::vector<Server> servers;
    int balancer_count = 1;        // Each balancer has its own statistics.
    int workers_per_balancer = 2;  // Workers share their balancer's statistics.
    double calls_per_second = 2000;
    // If nonzero, replaces `calls_per_second` with this many callers, each of which starts a call
    // as soon as its previous call has finished.
    size_t caller_count = 0;
  };

  explicit Simulation(Options options) : options_(std::move(options)), random_(11) {
    for (int b = 0; b < options_.balancer_count; ++b) {
      backends_.push_back(ReadyBackends(options_.servers.size()));
      for (int w = 0; w < options_.workers_per_balancer; ++w)
        workers_.push_back({b, *MakePolicy("performance")});
    }
  }

  // Runs the simulation until `stop_time`. Returns each backend's share of the calls made during
  // this period.
  std::vector<double> RunUntil(MonotonicTime stop_time) {
    std::vector<double> counts(options_.servers.size());
    double total = 0;
    while (now_ < stop_time) {
      FinishCallsDueBy(now_);
      counts[StartCall()] += 1;
      total += 1;
      if (options_.caller_count == 0) {
        now_ += absl::Seconds(-std::log(1 - random_.NextDouble()) / options_.calls_per_second);
      } else if (in_flight_calls_.size() == options_.caller_count) {
        now_ = in_flight_calls_.top().end_time;
      }
    }
    for (double& count : counts) count /= total;
    return counts;
  }

 private:
  struct Worker {
    int balancer;
    std::unique_ptr<Policy> policy;
  };
  struct InFlightCall {
    MonotonicTime end_time;
    CallResult result;
    std::shared_ptr<ActiveCall> call;
    bool operator<(const InFlightCall& other) const { return end_time > other.end_time; }
  };

  size_t StartCall() {
    Worker& worker = workers_[random_.Below(workers_.size())];
    const auto candidates = Pointers(backends_[worker.balancer]);
    const size_t index = worker.policy->Pick(candidates, {MethodClass::kRead, now_, &random_});
    const Response response = options_.servers[index](now_, random_);
    in_flight_calls_.push(
        {now_ + response.latency, response.result,
         std::make_shared<ActiveCall>(candidates[index]->stats, MethodClass::kRead, now_)});
    return index;
  }

  void FinishCallsDueBy(MonotonicTime now) {
    while (!in_flight_calls_.empty() && in_flight_calls_.top().end_time <= now) {
      in_flight_calls_.top().call->Finish(in_flight_calls_.top().result,
                                          in_flight_calls_.top().end_time);
      in_flight_calls_.pop();
    }
  }

  Options options_;
  Random random_;
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Hours(1));
  std::vector<std::vector<Backend>> backends_;
  std::vector<Worker> workers_;
  std::priority_queue<InFlightCall> in_flight_calls_;
};

constexpr MonotonicTime kLoadStart = MonotonicTime::FromOrigin(absl::Hours(1));

Response HealthyServer(MonotonicTime, Random& random) {
  return {absl::Microseconds(400 + 200 * random.NextDouble())};
}

TEST(ConvergenceTest, AvoidsSlowBackendUntilItRecovers) {
  const auto slow_for_ten_seconds = [](MonotonicTime now, Random& random) {
    const bool slow = now >= kLoadStart + absl::Seconds(5) && now < kLoadStart + absl::Seconds(15);
    return Response{HealthyServer(now, random).latency +
                    (slow ? absl::Milliseconds(20) : absl::ZeroDuration())};
  };
  for (const double rate : {100., 2000., 10'000.}) {
    SCOPED_TRACE(rate);
    Simulation simulation({.servers = {HealthyServer, slow_for_ten_seconds, HealthyServer},
                           .calls_per_second = rate});
    EXPECT_GT(simulation.RunUntil(kLoadStart + absl::Seconds(5))[1], 0.2);
    simulation.RunUntil(kLoadStart + absl::Seconds(7));
    EXPECT_LT(simulation.RunUntil(kLoadStart + absl::Seconds(15))[1], 0.02);
    simulation.RunUntil(kLoadStart + absl::Seconds(20));
    EXPECT_GT(simulation.RunUntil(kLoadStart + absl::Seconds(30))[1], 0.2);
  }
}

// Models a busy server that does not run during the first `pause` of every `period`.
Server PausingServer(absl::Duration pause, absl::Duration period) {
  return [pause, period](MonotonicTime now, Random& random) {
    const absl::Duration wait = std::max(pause - now.SinceOrigin() % period, absl::ZeroDuration());
    return Response{wait + absl::Microseconds(2000 + 2000 * random.NextDouble())};
  };
}

TEST(ConvergenceTest, SpreadsLoadEvenlyOverEqualBackendsDespiteNoise) {
  Simulation simulation(
      {.servers = {PausingServer(absl::Milliseconds(4), absl::Milliseconds(23)),
                   PausingServer(absl::Milliseconds(10), absl::Milliseconds(97)),
                   PausingServer(absl::Milliseconds(30), absl::Milliseconds(701))},
       .caller_count = 64});
  for (int second = 2; second <= 6; second += 2) {
    for (const double share : simulation.RunUntil(kLoadStart + absl::Seconds(second))) {
      EXPECT_NEAR(share, 1 / 3., 0.07) << "until second " << second;
    }
  }
}

TEST(ConvergenceTest, AvoidsBackendThatIsStoppedMostOfTheTime) {
  const Server running = PausingServer(absl::ZeroDuration(), absl::Seconds(1));
  const Server stopped = PausingServer(absl::Milliseconds(40), absl::Milliseconds(50));
  Simulation simulation({.servers = {running, running, stopped}, .caller_count = 64});
  simulation.RunUntil(kLoadStart + absl::Seconds(1));
  const double share = simulation.RunUntil(kLoadStart + absl::Seconds(3))[2];
  EXPECT_LT(share, 0.03);
  EXPECT_GT(share, 0) << "the backend must receive probes";
}

TEST(ConvergenceTest, AvoidsBackendThatFailsQuickly) {
  const auto fail_fast = [](MonotonicTime, Random&) {
    return Response{absl::Microseconds(50), CallResult::kFailed};
  };
  Simulation simulation({.servers = {HealthyServer, HealthyServer, fail_fast}});
  EXPECT_LT(simulation.RunUntil(kLoadStart + absl::Seconds(20))[2], 0.01);
}

TEST(ConvergenceTest, AvoidsHungBackendWhoseCallsAreCanceled) {
  const auto hang = [](MonotonicTime, Random&) {
    return Response{absl::Seconds(2), CallResult::kCancelled};
  };
  Simulation simulation({.servers = {HealthyServer, HealthyServer, hang}});
  EXPECT_LT(simulation.RunUntil(kLoadStart + absl::Seconds(20))[2], 0.01);
}

// Eight independent balancers send enough calls to keep three servers 70% busy. Each server
// processes one call at a time.
TEST(ConvergenceTest, IndependentBalancersDoNotStampedeOneBackend) {
  struct Queue {
    MonotonicTime busy_until;
    absl::Duration max_latency = absl::ZeroDuration();
  };
  std::vector<Queue> queues(3);
  std::vector<Server> servers;
  for (Queue& queue : queues) {
    servers.push_back([&queue](MonotonicTime now, Random& random) {
      const absl::Duration service_time = absl::Microseconds(500 + 1000 * random.NextDouble());
      queue.busy_until = std::max(queue.busy_until, now) + service_time;
      queue.max_latency = std::max(queue.max_latency, queue.busy_until - now);
      return Response{queue.busy_until - now};
    });
  }
  Simulation simulation({.servers = servers,
                         .balancer_count = 8,
                         .workers_per_balancer = 1,
                         .calls_per_second = 2100});
  for (int second = 1; second <= 20; ++second) {
    for (const double share : simulation.RunUntil(kLoadStart + absl::Seconds(second))) {
      EXPECT_NEAR(share, 1 / 3., 0.1) << "in second " << second;
    }
  }
  for (const Queue& queue : queues) EXPECT_LT(queue.max_latency, absl::Milliseconds(100));
}

}  // namespace
}  // namespace synod::balancer
