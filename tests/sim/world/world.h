// The state shared by all components of a simulation run: the event loop, the trace, the pass/fail
// verdict, and the coverage counts.
#ifndef SYNOD_TESTS_SIM_WORLD_WORLD_H_
#define SYNOD_TESTS_SIM_WORLD_WORLD_H_

#include <initializer_list>
#include <memory>
#include <ostream>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "tests/sim/world/coverage.h"
#include "tests/sim/world/event_loop.h"
#include "tests/sim/world/trace.h"

namespace synod::sim {

// Records the first violation in a run. The run stops at that point, because later violations would
// only be consequences of the first one.
class Verdict {
 public:
  void Fail(std::string message) {
    if (failure_.empty()) failure_ = std::move(message);
  }
  bool failed() const { return !failure_.empty(); }
  const std::string& failure() const { return failure_; }

 private:
  std::string failure_;
};

class World {
 private:
  struct Shared {
    explicit Shared(std::ostream* trace_out) : trace(trace_out) {}

    EventLoop loop;
    Trace trace;
    Verdict verdict;
  };

  const std::shared_ptr<Shared> shared_;
  const std::string shard_;

 public:
  explicit World(std::ostream* trace_out) : shared_(std::make_shared<Shared>(trace_out)) {}
  // Creates the world of one shard, which shares everything but its coverage with `parent`.
  World(World& parent, std::string shard) : shared_(parent.shared_), shard_(std::move(shard)) {}

  void Record(NodeId node, absl::string_view event, std::initializer_list<Trace::Field> fields,
              absl::string_view text = "") {
    trace.Record(loop.now(), node, event, fields, text, shard_);
  }

  EventLoop& loop = shared_->loop;
  Trace& trace = shared_->trace;
  Verdict& verdict = shared_->verdict;
  Coverage coverage;
};

// Returns a random duration with approximately the given mean. The distribution resembles an
// exponential one, but is capped at about four times the mean. The result is at least one
// nanosecond, so that an effect always occurs later than its cause.
absl::Duration DrawDuration(Random& random, absl::Duration mean);

// Returns a uniformly distributed duration in [low, high].
absl::Duration DrawBetween(Random& random, absl::Duration low, absl::Duration high);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_WORLD_H_
