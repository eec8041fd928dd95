#include "services/storage/engine/btree_memtable.h"

#include <rocksdb/version.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <deque>
#include <string>
#include <utility>

#include "absl/base/optimization.h"
#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/key_index.h"

namespace synod::storage {
namespace {

// An entry is one write. RocksDB starts it with a length-prefixed *internal key*, which consists of
// the key and a 64-bit tag. Newer entries have higher tags and sort first. In front of each entry,
// this file stores a pointer to the next older entry of the same key. Entries are immutable.
using Entry = const char*;

template <class T>
T LoadUnaligned(const char* bytes) {
  T value;
  std::memcpy(static_cast<void*>(&value), bytes, sizeof value);
  return value;
}

absl::string_view KeyOf(rocksdb::Slice internal_key) {
  return {internal_key.data(), internal_key.size() - sizeof(uint64_t)};
}
uint64_t TagAfter(absl::string_view key) {
  return LoadUnaligned<uint64_t>(key.data() + key.size());
}
uint64_t TagOf(Entry entry) {
  return TagAfter(KeyOf(rocksdb::GetLengthPrefixedSlice(entry)));
}
rocksdb::SequenceNumber SequenceOf(Entry entry) {
  return TagOf(entry) >> 8;  // The low byte is the type of the write.
}
Entry OlderEntry(Entry entry) {
  return LoadUnaligned<Entry>(entry - sizeof(Entry));
}

struct MemtableIndex {
  explicit MemtableIndex(OverwrittenEntriesCallback callback)
      : on_overwritten_entries(std::move(callback)) {}

  const OverwrittenEntriesCallback on_overwritten_entries;
  mutable absl::Mutex mutex;
  // Maps each key to its newest entry. The key points into its oldest entry.
  KeyIndex tree ABSL_GUARDED_BY(mutex);
};

// The iterator that this thread is creating sees all writes up to this sequence number. RocksDB
// does not pass that to a memtable. Zero is below all writes, because a flush needs every entry.
thread_local rocksdb::SequenceNumber new_iterator_sequence = 0;

// An insert invalidates the tree's iterators, so this class copies a window of elements and
// searches again when it has passed them. It may miss newer entries, which its snapshot would hide
// anyway.
class BtreeIterator : public rocksdb::MemTableRep::Iterator {
 public:
  explicit BtreeIterator(const MemtableIndex& index) : index_(index) {}

  bool Valid() const override { return entry_ != nullptr; }
  const char* key() const override { return entry_; }

  void SeekToFirst() override {
    LoadWindow(kMinWindow, [](const KeyIndex& tree) { return tree.begin(); });
  }

  void Seek(const rocksdb::Slice& internal_key, const char* /*memtable_key*/) override {
    const absl::string_view key = KeyOf(internal_key);
    if (Valid() && current().key == key && TagOf(entry_) > TagAfter(key)) {
      return SkipNewerThan(TagAfter(key));  // RocksDB seeks to skip the old entries of a key.
    }
    LoadWindow(kMinWindow, [key](const KeyIndex& tree) { return tree.LowerBound(key); });
    if (Valid() && current().key == key) SkipNewerThan(TagAfter(key));
  }

  void Next() override {
    if (SequenceOf(entry_) <= visible_sequence_) return NextKey();  // It hides the older entries.
    entry_ = OlderEntry(entry_);
    if (entry_ == nullptr) return NextKey();
    if (++overwritten_count_ == kEntriesPerCallback) {
      index_.on_overwritten_entries(std::exchange(overwritten_count_, 0));
    }
  }

  // Moving backward takes time proportional to the number of entries of a key. The engine does so
  // only at startup.
  void SeekToLast() override {
    LoadWindow(1, [](const KeyIndex& tree) { return Before(tree, tree.end()); });
    AdvanceUntilBefore(nullptr);
  }

  void SeekForPrev(const rocksdb::Slice& internal_key, const char* memtable_key) override {
    const absl::string_view key = KeyOf(internal_key);
    Seek(internal_key, memtable_key);
    if (!Valid()) SeekToLast();
    while (Valid() &&
           (current().key == key ? TagOf(entry_) < TagAfter(key) : current().key > key)) {
      Prev();
    }
  }

  void Prev() override {
    if (entry_ != current().newest)
      return AdvanceUntilBefore(std::exchange(entry_, current().newest));
    const absl::string_view key = current().key;
    LoadWindow(1, [key](const KeyIndex& tree) { return Before(tree, tree.LowerBound(key)); });
    AdvanceUntilBefore(nullptr);
  }

 private:
  struct Element {
    absl::string_view key;
    Entry newest;
  };
  static constexpr size_t kMinWindow = 2;
  static constexpr size_t kMaxWindow = 32;
  static constexpr uint64_t kEntriesPerCallback = 4096;

  static KeyIndex::Iterator Before(const KeyIndex& tree, KeyIndex::Iterator it) {
    return it == tree.begin() ? tree.end() : --it;
  }

  const Element& current() const { return window_[position_]; }

  // Moves to the newest entry of the element that `find` returns.
  void LoadWindow(size_t max_size, const auto& find) {
    absl::ReaderMutexLock lock(&index_.mutex);
    position_ = window_size_ = 0;
    for (auto it = find(index_.tree); it != index_.tree.end() && window_size_ < max_size; ++it) {
      window_[window_size_++] = {it->key, it->value};
      // The entries are scattered in memory. The key is part of the oldest one.
      __builtin_prefetch(it->key.data());
      __builtin_prefetch(it->value - sizeof(Entry));
      __builtin_prefetch(it->value + ABSL_CACHELINE_SIZE);
    }
    entry_ = window_size_ == 0 ? nullptr : current().newest;
  }

  void NextKey() {
    if (position_ + 1 < window_size_) {
      entry_ = window_[++position_].newest;
      return;
    }
    const absl::string_view key = current().key;
    LoadWindow(kMaxWindow, [key](const KeyIndex& tree) { return tree.UpperBound(key); });
  }

  void SkipNewerThan(uint64_t tag) {
    if (TagAfter(current().key) > tag) return NextKey();  // Even the oldest entry is newer.
    while (TagOf(entry_) > tag) entry_ = OlderEntry(entry_);
  }

  void AdvanceUntilBefore(Entry older) {
    while (Valid() && OlderEntry(entry_) != older) entry_ = OlderEntry(entry_);
  }

  const MemtableIndex& index_;
  const rocksdb::SequenceNumber visible_sequence_ = new_iterator_sequence;
  std::array<Element, kMaxWindow> window_;
  size_t window_size_ = 0;
  size_t position_ = 0;
  Entry entry_ = nullptr;
  uint64_t overwritten_count_ = 0;  // Visited since the last callback.
};

// RocksDB expects most iterators to live in its arena, so it destroys them without freeing them.
// The arena is not part of its public interface. This pool provides the memory instead.
class IteratorPool {
 public:
  BtreeIterator* New(const MemtableIndex& index) {
    absl::MutexLock lock(&mutex_);
    const auto unused = std::find_if(slots_.begin(), slots_.end(),
                                     [](const Slot& slot) { return !slot.is_in_use; });
    Slot& slot = unused != slots_.end() ? *unused : slots_.emplace_back();
    return new (slot.storage) PooledIterator(slot.is_in_use, index);
  }

 private:
  class SlotLease {
   public:
    explicit SlotLease(std::atomic<bool>& is_in_use) : is_in_use_(is_in_use) { is_in_use_ = true; }
    ~SlotLease() { is_in_use_ = false; }

   private:
    std::atomic<bool>& is_in_use_;
  };
  // The first base class is destroyed last, so nothing touches the slot after its release.
  struct PooledIterator final : SlotLease, BtreeIterator {
    PooledIterator(std::atomic<bool>& is_in_use, const MemtableIndex& index)
        : SlotLease(is_in_use), BtreeIterator(index) {}
  };
  struct Slot {
    std::atomic<bool> is_in_use = false;
    alignas(PooledIterator) std::byte storage[sizeof(PooledIterator)];
  };

  absl::Mutex mutex_;
  std::deque<Slot> slots_ ABSL_GUARDED_BY(mutex_);  // One per concurrent iterator.
};

class BtreeMemtable final : public rocksdb::MemTableRep {
 public:
  BtreeMemtable(rocksdb::Allocator* allocator, OverwrittenEntriesCallback callback)
      : MemTableRep(allocator), index_(std::move(callback)) {}

  rocksdb::KeyHandle Allocate(size_t size, char** entry) override {
    MemTableRep::Allocate(sizeof(Entry) + size, entry);
    return *entry += sizeof(Entry);
  }

  void Insert(rocksdb::KeyHandle handle) override {
    char* const entry = static_cast<char*>(handle);
    const absl::string_view key = KeyOf(rocksdb::GetLengthPrefixedSlice(entry));
    absl::MutexLock lock(&index_.mutex);
    Entry& newest = index_.tree.FindOrInsert(key);
    std::memcpy(entry - sizeof(Entry), static_cast<const void*>(&newest), sizeof(Entry));
    newest = entry;
    index_bytes_.store(index_.tree.allocated_bytes(), std::memory_order_relaxed);
  }

  bool Contains(const char* entry) const override {
    const rocksdb::Slice internal_key = rocksdb::GetLengthPrefixedSlice(entry);
    BtreeIterator it(index_);
    it.Seek(internal_key, entry);
    return it.Valid() && rocksdb::GetLengthPrefixedSlice(it.key()) == internal_key;
  }

  size_t ApproximateMemoryUsage() override { return index_bytes_.load(std::memory_order_relaxed); }

  Iterator* GetIterator(rocksdb::Arena* arena) override {
    return arena == nullptr ? new BtreeIterator(index_) : iterators_.New(index_);
  }

  // Only the base class can decode `key`. It obtains an iterator from GetDynamicPrefixIterator()
  // and never destroys it, so that iterator is provided on the stack.
  void Get(const rocksdb::LookupKey& key, void* argument,
           bool (*visit)(void* argument, const char* entry)) override {
    struct Lookup final : MemTableRep {
      explicit Lookup(const MemtableIndex& index) : MemTableRep(nullptr), iterator(index) {}
      Iterator* GetIterator(rocksdb::Arena*) override { return &iterator; }
      void Insert(rocksdb::KeyHandle) override {}
      bool Contains(const char*) const override { return false; }
      size_t ApproximateMemoryUsage() override { return 0; }
      BtreeIterator iterator;
    };
    Lookup(index_).Get(key, argument, visit);
  }

 private:
  MemtableIndex index_;
  std::atomic<size_t> index_bytes_ = 0;
  IteratorPool iterators_;
};

class BtreeMemtableFactory final : public rocksdb::MemTableRepFactory {
 public:
  explicit BtreeMemtableFactory(OverwrittenEntriesCallback callback)
      : on_overwritten_entries_(std::move(callback)) {}

  using MemTableRepFactory::CreateMemTableRep;

  const char* Name() const override { return "BtreeMemtableFactory"; }
  rocksdb::MemTableRep* CreateMemTableRep(const rocksdb::MemTableRep::KeyComparator&,
                                          rocksdb::Allocator* allocator,
                                          const rocksdb::SliceTransform*,
                                          rocksdb::Logger*) override {
    return new BtreeMemtable(allocator, on_overwritten_entries_);
  }

 private:
  const OverwrittenEntriesCallback on_overwritten_entries_;
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> NewBtreeMemtableFactory(
    OverwrittenEntriesCallback on_overwritten_entries) {
  return std::make_shared<BtreeMemtableFactory>(std::move(on_overwritten_entries));
}

std::unique_ptr<rocksdb::Iterator> NewSkippingIterator(rocksdb::DB& db,
                                                       const rocksdb::ReadOptions& options,
                                                       rocksdb::ColumnFamilyHandle* column) {
  new_iterator_sequence = options.snapshot != nullptr ? options.snapshot->GetSequenceNumber()
                                                      : db.GetLatestSequenceNumber();
  std::unique_ptr<rocksdb::Iterator> it(db.NewIterator(options, column));
  if constexpr (ROCKSDB_MAJOR >= 11) {
    // These releases create the iterators of the memtables on first use, which includes this query.
    std::string unused;
    it->GetProperty("rocksdb.iterator.is-key-pinned", &unused).PermitUncheckedError();
  }
  new_iterator_sequence = 0;
  return it;
}

}  // namespace synod::storage
