// Sends open-loop load through the production Router and BackendGate to simulated backends, in
// virtual time. A backend has a fixed number of slots, and queues the remaining calls.
#ifndef SYNOD_TESTS_UNIT_BALANCER_OVERLOAD_OVERLOAD_SIMULATION_H_
#define SYNOD_TESTS_UNIT_BALANCER_OVERLOAD_OVERLOAD_SIMULATION_H_

#include <cmath>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "balancer/overload/backend_gate.h"
#include "balancer/policies/router.h"

namespace synod::balancer {

struct SimulatedClient {
  double rate = 0;  // Calls per second, at random times.
  double timeout = 1;
  // Returns the seconds that a call which starts at the given time occupies a slot.
  std::function<double(double now, Random&)> work = [](double, Random&) { return 0.2; };
  uint8_t method = 0;
  int connections = 1;
  uint64_t principal = 0;
  double start = 0;
  double end = 1e9;
};

struct SimulatedResults {
  double success_rate() const { return successes / calls; }

  double calls = 0;
  double successes = 0;
  double rejections = 0;
  double useful_seconds = 0;  // The work of the successful calls.
};

class OverloadSimulation {
 public:
  OverloadSimulation(const std::vector<int>& slots, uint64_t seed, int fixed_limit = 0)
      : random_(seed), fixed_limit_(fixed_limit) {
    auto view = std::make_shared<View>();
    view->generic = true;
    view->policy = "round_robin";
    for (const int count : slots) {
      Backend& backend = view->backends.emplace_back();
      backend.address = std::to_string(servers_.size());
      backend.state = BackendState::kReady;
      backend.stats = std::make_shared<BackendStats>();
      servers_.push_back({.free_slots = count, .gate = &backend.stats->gate});
    }
    router_ = std::make_unique<Router>(view, seed);
  }

  // Returns the results of each client's calls that started between `from` and `until`.
  std::vector<SimulatedResults> Run(std::vector<SimulatedClient> clients, double from,
                                    double until) {
    clients_ = std::move(clients);
    results_.resize(clients_.size());
    from_ = from;
    until_ = until;
    Tick();
    for (size_t i = 0; i < clients_.size(); ++i) After(clients_[i].start, [this, i] { Arrive(i); });
    while (!events_.empty()) {
      const auto event = events_.extract(events_.begin());
      now_ = event.key();
      event.mapped()();
    }
    return results_;
  }

  void ExecuteCanceledCalls() { executes_canceled_calls_ = true; }

  int unexplained_timeouts() const { return unexplained_timeouts_; }
  bool is_limited() const {
    return std::ranges::any_of(servers_, [](const Server& s) { return s.gate->is_limited(); });
  }

 private:
  struct Server;
  struct Call {
    size_t client = 0;
    double start = 0;
    double send_time = 0;
    Server* server = nullptr;
    BackendGate::Ticket ticket = {};
    enum { kQueued, kSent, kDone } state = kQueued;
  };
  struct Server {
    int free_slots = 0;
    BackendGate* gate = nullptr;
    std::deque<Call*> queue = {};
  };

  MonotonicTime Now() const { return MonotonicTime::FromOrigin(absl::Seconds(now_)); }
  void After(double delay, std::function<void()> event) {
    events_.emplace(now_ + delay, std::move(event));
  }
  SimulatedResults& ResultsOf(const Call& call) {
    return call.start >= from_ ? results_[call.client] : ignored_results_;
  }
  BackendGate::Call Describe(const Call& call, double since) const {
    const SimulatedClient& client = clients_[call.client];
    return {client.method, absl::Seconds(client.timeout), absl::Seconds(now_ - since),
            absl::Seconds(now_ - since)};
  }

  void Tick() {
    for (const Server& server : servers_) server.gate->Update(fixed_limit_, Now());
    if (now_ < until_) After(0.25, [this] { Tick(); });
  }

  void Arrive(size_t index) {
    const SimulatedClient& client = clients_[index];
    if (now_ >= std::min(until_, client.end)) return;
    After(-std::log(1 - random_.NextDouble()) / client.rate, [this, index] { Arrive(index); });
    Call& call = calls_.emplace_back(Call{.client = index, .start = now_});
    call.ticket.client = {client.principal, 1000 * index + random_.Below(client.connections)};
    call.ticket.on_admitted = [this, &call] {
      call.state = Call::kSent;
      After(0, [this, &call] { Send(call); });
    };
    ++ResultsOf(call).calls;
    Route(call);
  }

  void Route(Call& call) {
    const auto route = router_->Pick({.path = "/s/m"}, Now());
    call.server = &servers_[std::stoul(route.backend->address)];
    BackendGate& gate = *call.server->gate;
    if (gate.TryEnter(call.ticket, Describe(call, call.start).timeout)) return Send(call);
    const auto admission = gate.Enter(call.ticket, Describe(call, call.start), Now());
    if (admission.kind == BackendGate::Admission::Kind::kAdmitted) return Send(call);
    if (admission.kind == BackendGate::Admission::Kind::kRejected) {
      ++ResultsOf(call).rejections;
      return;
    }
    After(absl::ToDoubleSeconds(admission.delay) + 0.001, [this, &call] {
      if (call.state != Call::kQueued) return;
      call.server->gate->LeaveQueue(call.ticket);
      Route(call);
    });
  }

  void Send(Call& call) {
    call.state = Call::kSent;
    call.send_time = now_;
    const double timeout = clients_[call.client].timeout;
    if (std::isfinite(timeout))
      After(call.start + timeout - now_, [this, &call] { End(call, /*work=*/0); });
    call.server->queue.push_back(&call);
    Serve(*call.server);
  }

  // A canceled call keeps its slot once it has started.
  void Serve(Server& server) {
    while (server.free_slots > 0 && !server.queue.empty()) {
      Call& call = *server.queue.front();
      server.queue.pop_front();
      if (call.state == Call::kDone && !executes_canceled_calls_) continue;
      --server.free_slots;
      const double work = clients_[call.client].work(now_, random_);
      After(work, [this, &call, &server, work] {
        ++server.free_slots;
        End(call, work);
        Serve(server);
      });
    }
  }

  // `work` is 0 if the call has timed out.
  void End(Call& call, double work) {
    if (std::exchange(call.state, Call::kDone) == Call::kDone) return;
    ResultsOf(call).successes += work > 0 ? 1 : 0;
    ResultsOf(call).useful_seconds += work;
    BackendGate& gate = *call.server->gate;
    if (!gate.WantsSample(Now())) return gate.Leave();
    const auto result = work > 0 ? BackendGate::Result::kSucceeded : BackendGate::Result::kTimedOut;
    if (gate.Finish(call.ticket, Describe(call, call.send_time), result, Now()) ==
        BackendGate::Result::kTimedOut)
      ++unexplained_timeouts_;
  }

  Random random_;
  const int fixed_limit_;
  std::unique_ptr<Router> router_;
  std::vector<Server> servers_;
  std::vector<SimulatedClient> clients_;
  std::deque<Call> calls_;
  std::multimap<double, std::function<void()>> events_;
  std::vector<SimulatedResults> results_;
  SimulatedResults ignored_results_;
  bool executes_canceled_calls_ = false;
  int unexplained_timeouts_ = 0;
  double now_ = 0;
  double from_ = 0;
  double until_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_OVERLOAD_OVERLOAD_SIMULATION_H_
