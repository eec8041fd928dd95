// The points at which sharding attaches to the etcd calls. services/sharding/calls implements this
// interface, and the node passes the implementation to ClientServer::Start().
//
// A cluster that has never had shards needs only Register() and Poll(), so a reader who is not
// interested in sharding can skip every other use of this interface. The steps that merely wait for
// other shards are in shard_steps.h and shard_waits.h.
//
// Thread safety: thread-safe. A method that takes a call must run on the thread that is handling
// the call. The call must outlive the tasks that are created for it.
#ifndef SYNOD_SERVICES_API_CALL_SHARDED_CALLS_H_
#define SYNOD_SERVICES_API_CALL_SHARDED_CALLS_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "etcd/maintenance.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/registry.h"
#include "services/store/etcd_snapshot/backup_stream.h"

namespace synod::api {

class ShardedCalls {
 public:
  // Work that one call does across shards. The call owns the task, and must not destroy a started
  // task until the task has ended the call or has run its `done` callback.
  class Task {
   public:
    virtual ~Task() = default;
    virtual void Start() = 0;
  };

  struct LeaseKeys {
    std::vector<std::string> keys;  // In no particular order.
    size_t bytes = 0;               // The memory that `keys` uses.
  };

  // The error is Unavailable if a shard cannot be read.
  using BackupResult = absl::StatusOr<std::unique_ptr<etcd_snapshot::BackupStream>>;
  struct BackupOptions {
    // Returns false if the backup may use whichever revision is the newest.
    bool is_revision_fixed() const { return exact_revision.value_or(0) > 0; }

    etcd_snapshot::DamagedValues damaged_values = etcd_snapshot::DamagedValues::kFail;
    // Copies each shard at the newest revision of one of its members, which needs no quorum.
    bool allow_stale = false;
    std::optional<kv::Revision> exact_revision;  // As in BackupStream::Create().
    std::function<void(BackupResult)> done;      // Runs once, on any thread.
  };

  // Stops serving other shards, and waits for their reads in progress.
  virtual ~ShardedCalls() = default;

  // Registers the Shards and ShardPeer services for one event loop.
  virtual void Register(const CallRegistry& calls) = 0;
  // Releases what other shards have stopped using. Must be called several times per second.
  virtual void Poll() = 0;

  // Adds the caller's clock to `header`, and returns true if `request` needs nothing from other
  // shards. Otherwise, waits for the revisions that it names, checks its leases, and adds their
  // grants to `header`. A change of users or roles waits for a response from every shard. The
  // method then passes OK or the error for the client to `resume`, on the event loop. The caller
  // must not access the call after a false result.
  virtual bool PrepareWrite(Call& call, const kv::Request& request, kv::CommandHeader& header,
                            std::function<void(const absl::Status&)> resume) = 0;

  // These two methods are a stage of Call::ReadKeys(), for a view that has a shard state. They
  // return true if `view` can serve the request, and lower `revision` to the highest one that the
  // response may report. Otherwise, they end the call or restart its read, and the caller must no
  // longer access the call. In the root, PlaceRange() serves a range that spans shards by itself.
  virtual bool PlaceRange(Call& call, const kv::ReadView& view, const kv::RangeRequest& range,
                          kv::Revision& revision) = 0;
  virtual bool PlaceTxn(Call& call, const kv::ReadView& view, const kv::TxnRequest& txn,
                        kv::Revision& revision) = 0;

  // Clients learn the current revision from a get that finds no key, so its revision must cover the
  // writes of other shards. Returns true if the read has been restarted for that reason. The caller
  // must then no longer access the call. Must be called like PlaceRange().
  virtual bool RestartEmptyRange(Call& call, const kv::ReadView& view,
                                 const kv::RangeRequest& range) = 0;

  // Sends `response`, which has this shard's result for `request`, after extending it to the other
  // shards if the call covers them.
  virtual void RespondWithAlarms(Call& call, const etcdserverpb::AlarmRequest& request,
                                 etcdserverpb::AlarmResponse response, kv::Revision revision) = 0;

  // Returns a task that checks that the client may read the keys of `grant` in all shards, and
  // stores them in `keys`. It must be started in the root, after a linearizable read. `done` runs
  // on the event loop, and receives OK or the error for the client.
  virtual std::unique_ptr<Task> NewLeaseKeyWalk(const Call& call, kv::LeaseGrantId grant,
                                                LeaseKeys* keys,
                                                std::function<void(absl::Status)> done) = 0;

  // Returns a task that copies the keys of all shards into one backup. It must be started in the
  // root, on the event loop.
  virtual std::unique_ptr<Task> NewBackup(const AdmittedCall& call, BackupOptions options) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SHARDED_CALLS_H_
