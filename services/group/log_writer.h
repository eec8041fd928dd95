// The log writer owns the acceptor log, for all groups of a process: it makes records durable, many
// Readys to one sync, and then releases what had to wait for that.
//
// One turn writes and syncs, the next one releases. A failed write or sync ends the process
// (fatal.h). A full disk does not: what could not be written is held back, with everything that
// waits for it, until there is space. Truncations go on meanwhile, since they may make some.
//
// Thread-safety: Post, the truncations and the numbers from any thread.
#ifndef SYNOD_SERVICES_GROUP_LOG_WRITER_H_
#define SYNOD_SERVICES_GROUP_LOG_WRITER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/group/fatal.h"
#include "services/group/mailbox.h"
#include "services/group/metrics.h"
#include "services/group/stall_meter.h"
#include "services/group/worker.h"
#include "services/paxos/ready.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::group {

class LogWriter {
 public:
  // What had to wait for records, out of one Ready or several. Learn replies are among it because
  // they are read from the log: before a learned value is in it, it may still show one that was
  // accepted, but never chosen.
  struct Release {
    paxos::PersistToken token = 0;
    std::vector<paxos::Message> messages;
    std::vector<paxos::LearnReply> learn_replies;
  };

  // A group, as the log sees it.
  class Client {
   public:
    // The records before this are durable. On the log writer's worker; must not block.
    virtual void OnDurable(Release release) = 0;

   protected:
    ~Client() = default;
  };

  // Outlive the writer.
  struct Deps {
    storage::AcceptorLog* log;
    GroupMetrics* metrics;
    Logger* logger;
    const Clock* clock;
  };

  // While the disk is full it tries again every `space_retry`.
  LogWriter(const Deps& deps, std::unique_ptr<Worker> worker, FatalHandler fatal,
            absl::Duration disk_full_retry_interval = absl::Seconds(1));

  void Start();
  // Writes nothing more; what was posted and is not durable is forgotten, as by a crash.
  void Stop() { worker_->Stop(); }

  // `client` outlives the writer's last turn.
  void Post(Client* client, std::vector<paxos::Record> records, Release release);

  // Slots at or below are needed by nobody.
  void TruncateThrough(GroupId group, Slot slot);

  // The same, durably; runs `done` on the worker when it is. Not even a full disk holds it up: of
  // what was posted before, and waits for space, nothing at or below is needed either.
  void TruncateDurably(GroupId group, Slot slot, std::function<void()> done);

  // Of records posted and not durable yet.
  size_t backlog_bytes() const { return mailbox_.backlog(); }
  uint64_t size_bytes() const { return size_bytes_.load(std::memory_order_relaxed); }

  // The same, but nothing while a truncation is under way, which may make it less.
  std::optional<uint64_t> settled_bytes() const;

  // How long the oldest of what it has taken up has waited to become durable.
  absl::Duration stalled_for() const { return stall_.Age(); }

 private:
  struct Truncation {
    GroupId group;
    Slot slot;                   // none: this is no truncation
    std::function<void()> done;  // when it must be durable
  };
  struct Item {
    Client* client = nullptr;  // none: a truncation
    std::vector<paxos::Record> records;
    Release release;
    Truncation truncation;
    size_t cost = 0;
  };

  absl::Duration RunOnce();
  // Carries out the truncations among the items held from `first` on.
  absl::Status TruncateHeld(size_t first);
  // Makes durable what is held, unless the disk is full.
  absl::Duration Persist();
  // The log takes no records until it has synced those that it has.
  absl::Status AppendHeld();
  absl::Duration WaitForSpace(const absl::Status& status);
  void ReleaseHeld();
  absl::Duration Fail(absl::string_view operation, const absl::Status& error);

  const Deps deps_;
  const FatalHandler fatal_;
  const absl::Duration disk_full_retry_interval_;
  const std::unique_ptr<Worker> worker_;
  Mailbox<Item> mailbox_;

  // The worker's.
  std::vector<Item> held_;  // not released yet, in order
  size_t appended_ = 0;     // of those, to the log
  bool synced_ = false;     // all that is held; it is released in the next turn
  std::vector<std::function<void()>> truncations_done_;  // to be told in the next turn
  bool disk_full_ = false;
  bool failed_ = false;
  absl::Duration retry_at_;

  StallMeter stall_;
  std::atomic<uint64_t> size_bytes_;
  std::atomic<size_t> pending_truncations_{0};
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LOG_WRITER_H_
