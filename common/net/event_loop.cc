#include "common/net/event_loop.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <thread>

#include "common/base/check.h"

namespace synod {

EventLoop::EventLoop(const Clock* clock)
    : clock_(clock),
      epoll_fd_(epoll_create1(EPOLL_CLOEXEC)),
      wake_fd_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      now_(clock->Monotonic()) {
  SYNOD_CHECK(epoll_fd_ >= 0 && wake_fd_ >= 0) << "errno=" << errno;
  Add(wake_fd_, EPOLLIN | EPOLLET, nullptr);  // Edge-triggered, so it never needs to be read.
}

EventLoop::~EventLoop() {
  // Wait for any Post() call that is still using wake_fd_. A posted task can trigger this
  // destructor before Post() has returned.
  while (wakeups_in_progress_.load() != 0) std::this_thread::yield();
  close(wake_fd_);
  close(epoll_fd_);
}

void EventLoop::Add(int fd, uint32_t epoll_events, Handler* handler) {
  EpollControl(EPOLL_CTL_ADD, fd, epoll_events, handler);
}

void EventLoop::Modify(int fd, uint32_t epoll_events, Handler* handler) {
  EpollControl(EPOLL_CTL_MOD, fd, epoll_events, handler);
}

void EventLoop::EpollControl(int operation, int fd, uint32_t epoll_events, Handler* handler) {
  epoll_event event{.events = epoll_events, .data = {.ptr = handler}};
  SYNOD_CHECK(epoll_ctl(epoll_fd_, operation, fd, &event) == 0) << "errno=" << errno;
}

void EventLoop::Remove(int fd) {
  epoll_ctl(epoll_fd_, EPOLL_CTL_DEL, fd, nullptr);
}

EventLoop::TimerId EventLoop::AddTimer(absl::Duration delay, std::function<void()> callback) {
  const TimerId id(clock_->Monotonic() + delay, next_timer_sequence_++);
  timers_.emplace(id, std::move(callback));
  return id;
}

void EventLoop::CancelTimer(TimerId id) {
  timers_.erase(id);
}

void EventLoop::ScheduleFlush(Handler* handler) {
  if (handler->flush_scheduled_) return;
  handler->flush_scheduled_ = true;
  handlers_to_flush_.push_back(handler);
}

void EventLoop::DeleteLater(std::unique_ptr<Handler> handler) {
  handlers_to_delete_.push_back(std::move(handler));
}

void EventLoop::Post(std::function<void()> task) {
  {
    absl::MutexLock lock(&mutex_);
    posted_tasks_.push_back(std::move(task));
    if (posted_tasks_.size() > 1) return;
    ++wakeups_in_progress_;
  }
  // Release the mutex before waking the loop. Once woken, the loop's thread often preempts this one
  // and would then block on the mutex.
  Wake();
  --wakeups_in_progress_;
}

void EventLoop::Stop() {
  stopping_.store(true, std::memory_order_relaxed);
  Wake();
}

void EventLoop::Wake() {
  const uint64_t one = 1;
  [[maybe_unused]] const ssize_t n = write(wake_fd_, &one, sizeof one);
}

void EventLoop::Run() {
  thread_.store(pthread_self(), std::memory_order_relaxed);
  std::array<epoll_event, 256> events;
  while (!stopping()) {
    const int n = epoll_wait(epoll_fd_, events.data(), events.size(), PollTimeoutMillis());
    SYNOD_CHECK(n >= 0 || errno == EINTR) << "errno=" << errno;
    now_ = clock_->Monotonic();
    bool woken = false;
    for (int i = 0; i < n; ++i) {
      if (auto* handler = static_cast<Handler*>(events[i].data.ptr)) {
        handler->OnEvents(events[i].events);
      } else {
        woken = true;
      }
    }
    RunTimers();
    if (woken) RunPostedTasks();
    FlushAndDelete();
  }
}

int EventLoop::PollTimeoutMillis() const {
  if (timers_.empty()) return -1;
  const absl::Duration wait = timers_.begin()->first.first - clock_->Monotonic();
  // Round up, so that the timer is due when the wait ends.
  const int64_t millis = absl::ToInt64Milliseconds(absl::Ceil(wait, absl::Milliseconds(1)));
  return static_cast<int>(std::clamp<int64_t>(millis, 0, 60'000));
}

void EventLoop::RunTimers() {
  while (!timers_.empty() && timers_.begin()->first.first <= now_) {
    auto timer = timers_.extract(timers_.begin());
    timer.mapped()();
  }
}

void EventLoop::RunPostedTasks() {
  std::vector<std::function<void()>> tasks;
  {
    absl::MutexLock lock(&mutex_);
    tasks.swap(posted_tasks_);
  }
  for (auto& task : tasks) task();
}

void EventLoop::FlushAndDelete() {
  while (!handlers_to_flush_.empty() || !handlers_to_delete_.empty()) {
    // Flushing one connection may schedule a flush of another, so the list can grow during the
    // loop.
    for (size_t i = 0; i < handlers_to_flush_.size(); ++i) {
      Handler* handler = handlers_to_flush_[i];
      handler->flush_scheduled_ = false;
      handler->OnFlush();
    }
    handlers_to_flush_.clear();
    std::vector<std::unique_ptr<Handler>> deleted_handlers;
    deleted_handlers.swap(handlers_to_delete_);
  }
}

}  // namespace synod
