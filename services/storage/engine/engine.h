// The ordered key-value storage engine beneath the state machine. It is RocksDB in production and
// an in-memory map in the simulator.
//
// Each batch is written atomically and is not durable until a flush. The engine has no write-ahead
// log because lost batches can be replayed from the Paxos log. A crash can lose only the most
// recent batches, and never leaves a batch partially applied.
//
// Besides its columns, the engine has a value log: numbered, append-only files whose contents the
// engine never moves. The columns refer to values by address (value_record.h). Batches, snapshots,
// flushes and checkpoints cover the columns and the value log together. The separation of keys and
// values follows Lu et al., "WiscKey" (FAST 2016).
//
// Thread safety: there must be a single writer. Get(), snapshots and iterators may be used from any
// thread.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ENGINE_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ENGINE_H_

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/storage/engine/value_record.h"

namespace synod::storage {

// A column is a separate keyspace, like a RocksDB column family. Its keys are ordered bytewise. See
// services/store/kv/mvcc/format.h for the contents of each column.
enum class Column { kMeta, kCurrent, kHistory };
inline constexpr int kNumColumns = 3;

class EngineBatch {
 public:
  virtual ~EngineBatch() = default;
  virtual void Put(Column column, absl::string_view key, absl::string_view value) = 0;
  virtual void Delete(Column column, absl::string_view key) = 0;

  // Appends `records` at Engine::value_log_tail(). They are not copied and must remain valid until
  // the batch has been written. May be called once per batch.
  virtual void AppendValues(absl::string_view records) = 0;

  // Deletes a sealed file of the value log. Older snapshots can still read the file. The engine
  // frees its space after the last of them has been released.
  virtual void DeleteValueFile(uint64_t file) = 0;
};

// Iterates over the range [lower, upper) of one column. An empty upper bound means unbounded.
//   for (it->SeekToFirst(); it->Valid(); it->Next()) ...   // Check status() after the loop.
// Only the thread that created an iterator may use it.
class EngineIterator {
 public:
  virtual ~EngineIterator() = default;
  virtual void SeekToFirst() = 0;
  virtual void SeekToLast() = 0;
  virtual bool Valid() const = 0;
  virtual void Next() = 0;
  virtual absl::string_view key() const = 0;    // Valid until the iterator moves.
  virtual absl::string_view value() const = 0;  // Valid until the iterator moves.
  virtual absl::Status status() const = 0;
};

class EngineReader {
 public:
  virtual ~EngineReader() = default;
  // Returns false if the key does not exist, and DataLoss on a read error or checksum mismatch.
  virtual absl::StatusOr<bool> Get(Column column, absl::string_view key,
                                   std::string* value) const = 0;
  virtual std::unique_ptr<EngineIterator> NewIterator(Column column, absl::string_view lower,
                                                      absl::string_view upper) const = 0;

  // Reads from the value log without verifying checksums. Returns fewer bytes than requested only
  // at the end of the file. Returns DataLoss if the file does not exist or is unreadable.
  virtual absl::StatusOr<std::string> ReadValues(ValueExtent extent) const = 0;

  // Starts to load a part of the value log from the disk, without waiting for it. Returns false if
  // that is not necessary or not possible.
  virtual bool PrefetchValues(ValueExtent /*extent*/) const { return false; }

  // Durably restores the damaged record at `address` to its original `value`, for all readers.
  // Returns DataLoss if the record stays unreadable.
  virtual absl::Status RewriteValue(ValueExtent /*address*/, absl::string_view /*value*/) const {
    return absl::UnimplementedError("engine: values cannot be rewritten");
  }
};

class Engine : public EngineReader {
 public:
  virtual std::unique_ptr<EngineBatch> NewBatch() = 0;

  // Applies the batch atomically across all columns. Once this method returns, readers can see the
  // changes.
  virtual absl::Status Write(EngineBatch& batch) = 0;

  // Returns the whole extent of the file to which the next batch appends. The extent is empty if
  // the file does not exist yet. Only the writer may call this method and the next one.
  virtual ValueExtent value_log_tail() const = 0;

  // Makes the next batch start a new file. Opening the engine and Checkpoint() also seal the tail.
  virtual void SealValueLogTail() = 0;

  // Returns the whole extent of every file of the value log, oldest first. Thread-safe.
  virtual std::vector<ValueExtent> ListValueFiles() const = 0;

  // Returns a point-in-time view of all columns. The view must not outlive the engine.
  virtual std::shared_ptr<const EngineReader> Snapshot() = 0;

  // Makes all previous writes durable, atomically across columns. Blocks until the flush is
  // complete.
  virtual absl::Status Flush() = 0;

  // Like Flush(), but may take many seconds longer in order not to delay concurrent writes.
  virtual absl::Status FlushGradually() { return Flush(); }

  // Reports that `bytes` of the acceptor log have been applied, whether or not they changed the
  // state. Flushes speed up accordingly, because the log grows until they finish.
  virtual void OnLogApplied(uint64_t /*bytes*/) {}

  // Reads `key` from the kMeta column, ignoring writes that have not been flushed. Returns false if
  // the key is not found. The state machine uses this to find the highest applied slot that would
  // survive a crash.
  virtual absl::StatusOr<bool> GetDurableMeta(absl::string_view key, std::string* value) = 0;

  // Immediately and permanently deletes every file whose keys all lie in [lower, upper). No files
  // are rewritten. The caller must never read these keys again, including through an older snapshot
  // or after a crash. Some keys may remain visible until a later DropRange(). This happens if a key
  // is not yet flushed or if its file also has keys outside the range. Defragment() removes all
  // keys in the most recently dropped range of each column.
  virtual absl::Status DropRange(Column column, absl::string_view lower,
                                 absl::string_view upper) = 0;

  // Rewrites files to reclaim the space used by deleted and overwritten entries, unless a snapshot
  // still needs them. This is slow and needs temporary disk space, but does not block reads or
  // writes. Returns a Cancelled error soon after `*cancel` becomes true. Thread-safe.
  virtual absl::Status Defragment(std::atomic<bool>* cancel) = 0;

  // Reports that much of `column` has been deleted or replaced with smaller entries. The engine may
  // then rewrite the column in the background. Thread-safe.
  virtual void OnColumnShrunk(Column /*column*/) {}

  // Returns the names of the files that hold the columns. Thread-safe, as is the next method.
  virtual std::vector<std::string> ListTables() const { return {}; }
  // Reads one of those files and returns its size, or 0 if it has become obsolete. Returns DataLoss
  // if it has damage that cannot be corrected. Creates the table's parity if necessary.
  virtual absl::StatusOr<uint64_t> VerifyTable(const std::string& /*name*/) const { return 0; }
  // Corrects small damage in all of those files, as any read does for the part that it covers.
  // Thread-safe, as is the next method.
  virtual void CorrectTables() const {}
  // Returns the number of damaged pages that the engine has corrected, including while opening.
  virtual uint64_t corrected_pages() const { return 0; }

  // Reads the files that list the tables, which are otherwise read only by the next startup.
  // Returns DataLoss if one is damaged or missing. Thread-safe.
  virtual absl::Status VerifyMetadata() const { return absl::OkStatus(); }

  // Creates a consistent copy in `dir`, which must not exist. The copy shares files with this
  // engine. Only the writer may call this method.
  virtual absl::Status Checkpoint(const std::string& dir) = 0;

  // SizeBytes() returns the bytes on disk and in memtables (etcd's dbSize). SizeInUseBytes()
  // returns the bytes of live data (etcd's dbSizeInUse), counting the whole value log as live.
  virtual uint64_t SizeBytes() const = 0;
  virtual uint64_t SizeInUseBytes() const = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ENGINE_H_
