// A single-threaded epoll event loop. It also runs timers and accepts tasks from other threads.
// Each iteration has a flush phase, so that a handler can process many events and then send all of
// its output in a single write.
//
// Each iteration waits for events, dispatches them, runs expired timers and posted tasks, flushes
// handlers, and finally deletes the handlers passed to DeleteLater(). Because deletion is deferred,
// a handler may safely close another handler that still has an event pending in the same iteration.
//
// Thread safety: Post(), Stop(), stopping(), and IsInLoopThread() may be called from any thread.
// All other methods must be called on the loop's thread or before Run().
#ifndef SYNOD_COMMON_NET_EVENT_LOOP_H_
#define SYNOD_COMMON_NET_EVENT_LOOP_H_

#include <pthread.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/net/read_buffer.h"

namespace synod {

class EventLoop {
 public:
  class Handler {
   public:
    virtual ~Handler() = default;
    // Called when a descriptor registered with this handler is ready.
    virtual void OnEvents(uint32_t /*epoll_events*/) {}
    // Called at the end of an iteration in which ScheduleFlush() was called for this handler. The
    // handler may have been closed in the meantime.
    virtual void OnFlush() {}

   private:
    friend class EventLoop;
    bool flush_scheduled_ = false;
  };

  using TimerId = std::pair<MonotonicTime, uint64_t>;  // Expiry time and sequence number.

  explicit EventLoop(const Clock* clock);  // `clock` must outlive the loop.
  ~EventLoop();
  EventLoop(const EventLoop&) = delete;
  EventLoop& operator=(const EventLoop&) = delete;

  // Returns the time at the start of the current iteration.
  MonotonicTime now() const { return now_; }
  ReadBuffer& read_buffer() { return read_buffer_; }

  // Registers `fd` in level-triggered mode until Remove() is called. The caller retains ownership
  // of `fd`.
  void Add(int fd, uint32_t epoll_events, Handler* handler);
  void Modify(int fd, uint32_t epoll_events, Handler* handler);
  void Remove(int fd);

  TimerId AddTimer(absl::Duration delay, std::function<void()> callback);
  // Does nothing if the timer has already fired.
  void CancelTimer(TimerId id);

  void ScheduleFlush(Handler* handler);
  void DeleteLater(std::unique_ptr<Handler> handler);

  // Runs `task` on the loop's thread. Tasks run in FIFO order. Tasks that are still queued when the
  // loop stops never run and are destroyed with the loop.
  void Post(std::function<void()> task);

  void Run();
  // Returns true if the calling thread is the one that called Run(). Thread-safe.
  bool IsInLoopThread() const { return thread_.load(std::memory_order_relaxed) == pthread_self(); }
  // Makes Run() return at the end of the current iteration.
  void Stop();
  // Thread-safe.
  bool stopping() const { return stopping_.load(std::memory_order_relaxed); }

 private:
  void EpollControl(int operation, int fd, uint32_t epoll_events, Handler* handler);
  int PollTimeoutMillis() const;
  void Wake();
  void RunTimers();
  void RunPostedTasks();
  void FlushAndDelete();

  const Clock* clock_;
  int epoll_fd_;
  int wake_fd_;
  MonotonicTime now_;
  ReadBuffer read_buffer_;
  uint64_t next_timer_sequence_ = 0;
  std::map<TimerId, std::function<void()>> timers_;
  std::vector<Handler*> handlers_to_flush_;
  std::vector<std::unique_ptr<Handler>> handlers_to_delete_;
  std::atomic<bool> stopping_{false};
  std::atomic<pthread_t> thread_{};
  std::atomic<int> wakeups_in_progress_{0};  // Number of Post() calls that are waking the loop.

  absl::Mutex mutex_;
  std::vector<std::function<void()>> posted_tasks_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_EVENT_LOOP_H_
