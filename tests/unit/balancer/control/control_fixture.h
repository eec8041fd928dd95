// A test fixture that runs the control plane against in-process fake nodes. Each node streams its
// view of the cluster (members, leader and progress) over real gRPC, and the test decides what that
// view contains.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_UNIT_BALANCER_CONTROL_CONTROL_FIXTURE_H_
#define SYNOD_TESTS_UNIT_BALANCER_CONTROL_CONTROL_FIXTURE_H_

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/control/control.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/support/stepped_clock.h"
#include "tests/unit/balancer/control/fake_node.h"

namespace synod::balancer {

class ControlTest : public ::testing::Test {
 protected:
  static constexpr absl::Duration kTimeout = absl::Seconds(10);

  void Start(std::vector<std::string> seeds, ControlOptions options = {}) {  // Seed addresses.
    std::sort(seeds.begin(), seeds.end());
    options.seeds.addresses = std::move(seeds);
    options.tick_interval = absl::Milliseconds(5);
    options.monitor.retry_interval = absl::Milliseconds(20);
    options.monitor.health_check.interval = absl::Milliseconds(20);
    control_ = Control::Start(std::move(options), &log_, &clock_);
  }
  void StartWithNodes(const std::vector<std::unique_ptr<FakeNode>>& nodes,
                      ControlOptions options = {}) {
    std::vector<std::string> seeds;
    for (const auto& node : nodes) seeds.push_back(node->address());
    Start(std::move(seeds), std::move(options));
  }

  // Returns the backend with the given name or address, or an empty Backend if there is none.
  Backend GetBackend(absl::string_view name) {
    const auto view = control_->view();
    for (const Backend& backend : view->backends) {
      if (backend.name == name || backend.address == name) return backend;
    }
    return {};
  }
  bool AwaitState(absl::string_view name, BackendState state) {
    return testing::Await(kTimeout, [&] {
      return !GetBackend(name).name.empty() && GetBackend(name).state == state;
    });
  }
  std::string LeaderName() {
    const auto view = control_->view();
    return view->leader_index ? view->backends[*view->leader_index].name : "";
  }
  bool AwaitLeader(absl::string_view name) {
    return testing::Await(kTimeout, [&] { return LeaderName() == name; });
  }

  testing::SteppedClock clock_;
  Logger log_{LogOptions{.level = LogLevel::kError}, &clock_};
  std::unique_ptr<Control> control_;
};

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_CONTROL_CONTROL_FIXTURE_H_
