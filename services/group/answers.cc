#include "services/group/answers.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "absl/container/inlined_vector.h"

namespace synod::group {
namespace {

// What one worker takes at a time: enough to be worth the lock, few enough that many answers are
// shared.
constexpr size_t kBatch = 32;

}  // namespace

Answers::Answers(Workers& workers, size_t count) {
  for (size_t i = 0; i < count; ++i) workers_.push_back(workers.New(Task::kAnswer));
}

void Answers::Start() {
  for (size_t i = 0; i < workers_.size(); ++i) {
    workers_[i]->Start([this, i] { return Turn(i); });
  }
}

void Answers::StopWork() {
  for (const auto& worker : workers_) worker->Stop();
}

void Answers::Stop() {
  StopWork();
  while (Turn(0) == absl::ZeroDuration()) {
  }
}

void Answers::Post(std::vector<Answer> answers) {
  if (answers.empty()) return;
  absl::InlinedVector<size_t, 8> needed;
  absl::ReleasableMutexLock lock(&mutex_);
  for (auto begin = answers.begin(); begin != answers.end();) {
    const auto size = std::min<std::ptrdiff_t>(kBatch, answers.end() - begin);
    batches_.emplace_back(std::make_move_iterator(begin), std::make_move_iterator(begin + size));
    begin += size;
    if (idle_.empty()) continue;
    needed.push_back(idle_.back());
    idle_.pop_back();
  }
  lock.Release();  // which they take first thing
  for (const size_t worker : needed) workers_[worker]->Wake();
}

absl::Duration Answers::Turn(size_t worker) {
  std::vector<Answer> batch;
  {
    absl::MutexLock lock(&mutex_);
    if (batches_.empty()) {
      idle_.push_back(worker);
      return absl::InfiniteDuration();
    }
    batch = std::move(batches_.front());
    batches_.pop_front();
  }
  for (Answer& answer : batch) answer();
  return absl::ZeroDuration();
}

}  // namespace synod::group
