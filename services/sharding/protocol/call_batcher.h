// Combines concurrent requests to a shard into one call at a time. A slow or dead shard therefore
// costs the same, however many requests wait for it. A request is served only by a call that starts
// after it, so linearizable reads can be batched.
//
// Not thread-safe. Runs on LocalShard::tasks.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_CALL_BATCHER_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_CALL_BATCHER_H_

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "services/sharding/protocol/shard_caller.h"

namespace synod::sharding {

// The timeout of one call. The requests have their own deadlines.
inline constexpr absl::Duration kBatchCallTimeout = absl::Seconds(5);

template <class Input, class Output>
class CallBatcher {
 public:
  using Call = std::function<void(std::vector<Input>, ShardCallback<Output>)>;
  using Callback = std::function<void(const absl::StatusOr<Output>&)>;

  // The batcher must remain alive until the tasks of `local` have stopped.
  CallBatcher(LocalShard* local, std::string shard, Call call)
      : local_(*local), shard_(std::move(shard)), call_(std::move(call)) {}

  // Adds `input` to the next call, and passes that call's result to `done`. A call that fails with
  // Unavailable is repeated. If there is no result by `deadline`, `done` receives Unavailable.
  // If the requests exceed one call, those of different users take turns.
  void Add(Input input, MonotonicTime deadline, Callback done, const std::string& user = "") {
    uint64_t& turn = last_turns_[user];
    turn = std::max(turn, current_turn_) + 1;
    const Position id(turn, ++last_id_);
    const TaskQueue::TaskId timer = local_.tasks.RunAt(deadline, [this, id] {
      // Any other error has completed the requests that it concerned.
      requests_.extract(id).mapped().done(
          absl::IsUnavailable(last_error_) ? last_error_ : ShardUnavailableError(shard_));
    });
    requests_.emplace(id, Request{std::move(input), timer, std::move(done)});
    // Posting the call lets the requests of the tasks that are already queued join it.
    if (!std::exchange(is_busy_, true)) local_.tasks.Post([this] { StartCall(); });
  }

 private:
  // Bounds the size of a call. Numbers and empty inputs are merged, so they need no bound.
  static constexpr size_t kMaxBatchSize =
      std::is_empty_v<Input> || std::is_integral_v<Input> ? SIZE_MAX : 512;

  using Position = std::pair<uint64_t, uint64_t>;  // A turn, and the order of arrival.

  struct Request {
    Input input;
    TaskQueue::TaskId timer;
    Callback done;
  };

  void StartCall() {
    SYNOD_CHECK(is_busy_);
    std::vector<Input> inputs;
    std::vector<Position> batch;
    for (const auto& [id, request] : requests_) {
      inputs.push_back(request.input);
      batch.push_back(id);
      if (inputs.size() == kMaxBatchSize) break;
    }
    is_busy_ = !inputs.empty();
    if (!is_busy_) return last_turns_.clear();
    current_turn_ = std::max(current_turn_, batch.back().first);
    call_(std::move(inputs), std::bind_front(&CallBatcher::OnResult, this, std::move(batch)));
  }

  void OnResult(const std::vector<Position>& batch, const absl::StatusOr<Output>& result) {
    last_error_ = result.status();
    if (absl::IsUnavailable(last_error_))
      return local_.tasks.RunAfter(kShardRetryDelay, [this] { StartCall(); });
    for (const Position& id : batch) {
      const auto request = requests_.extract(id);
      if (request.empty()) continue;  // Its deadline has passed.
      local_.tasks.Cancel(request.mapped().timer);
      request.mapped().done(result);
    }
    local_.tasks.Post([this] { StartCall(); });
  }

  LocalShard& local_;
  const std::string shard_;
  const Call call_;
  std::map<Position, Request> requests_;
  std::map<std::string, uint64_t> last_turns_;  // Keyed by user.
  uint64_t current_turn_ = 0;                   // The latest turn that a call has included.
  uint64_t last_id_ = 0;
  bool is_busy_ = false;  // A call is running or scheduled.
  absl::Status last_error_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_CALL_BATCHER_H_
