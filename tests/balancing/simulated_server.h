// The clock and the backends of a simulation (simulation.h).
#ifndef SYNOD_TESTS_BALANCING_SIMULATED_SERVER_H_
#define SYNOD_TESTS_BALANCING_SIMULATED_SERVER_H_

#include <algorithm>
#include <cmath>
#include <deque>
#include <functional>
#include <map>
#include <utility>

#include "common/base/monotonic_time.h"
#include "tests/balancing/workload.h"

namespace synod::balancing {

class Timeline {
 public:
  double seconds() const { return now_; }
  MonotonicTime now() const { return MonotonicTime::FromOrigin(absl::Seconds(now_)); }

  // Events at the same time run in the order in which they were added.
  void At(double time, std::function<void()> event) {
    if (std::isfinite(time)) events_.emplace(std::max(time, now_), std::move(event));
  }
  void After(absl::Duration delay, std::function<void()> event) {
    At(now_ + absl::ToDoubleSeconds(delay), std::move(event));
  }

  void Run() {
    while (!events_.empty()) {
      const auto event = events_.extract(events_.begin());
      now_ = event.key();
      event.mapped()();
    }
  }

 private:
  std::multimap<double, std::function<void()>> events_;
  double now_ = 0;
};

class SimulatedServer {
 public:
  struct Job {
    const Curve* work = nullptr;
    double noise = 1;  // A factor on the work.
    std::function<void(double work)> on_done;
    bool is_canceled = false;
    bool has_slot = false;
  };

  SimulatedServer(const Server* server, Timeline* timeline)
      : server_(*server), timeline_(*timeline), free_slots_(server->slots) {}

  // `job` must outlive the simulation.
  void Submit(Job& job) {
    queue_.push_back(&job);
    Serve();
  }

  // `on_done` will not be called. A server that has crashed stops even a job that it has started.
  void Cancel(Job& job, bool has_crashed = false) {
    job.is_canceled = true;
    if (has_crashed) std::erase(queue_, &job);
    if (has_crashed || server_.on_cancel == Server::OnCancel::kStops) Release(job);
  }

 private:
  void Serve() {
    while (free_slots_ > 0 && !queue_.empty()) {
      Job& job = *queue_.front();
      queue_.pop_front();
      if (job.is_canceled && server_.on_cancel != Server::OnCancel::kExecutes) continue;

      --free_slots_;
      job.has_slot = true;
      const double work = job.noise * job.work->At(timeline_.seconds());
      timeline_.At(EndTime(work), [this, &job, work] {
        Release(job);
        if (!job.is_canceled) job.on_done(work);
      });
    }
  }

  void Release(Job& job) {
    if (!std::exchange(job.has_slot, false)) return;
    ++free_slots_;
    Serve();
  }

  double EndTime(double work) const {
    constexpr double kWarmUpSeconds = 3;
    const double now = timeline_.seconds();
    const double uptime = now - server_.outage.until;
    const double coldness = uptime < 0 ? 0 : std::exp(-uptime / kWarmUpSeconds);
    const double end =
        now + work * server_.slowdown * std::lerp(1, server_.cold_slowdown, coldness);

    const Period& pause = server_.pause;
    const bool is_paused = now < pause.until && end > pause.from;
    return is_paused ? end + pause.until - std::max(now, pause.from) : end;
  }

  const Server& server_;
  Timeline& timeline_;
  int free_slots_;
  std::deque<Job*> queue_;
};

}  // namespace synod::balancing

#endif  // SYNOD_TESTS_BALANCING_SIMULATED_SERVER_H_
