// Lets RocksDB index its memtables with a B-tree (key_index.h) instead of a skip list.
//
// Debian builds RocksDB with assertions, so the skip list verifies all of its levels after every
// insert. That took a quarter of a member's CPU time when applying small puts. The B-tree also has
// one element per key instead of one per write. The files on disk are not affected.
//
// Reading a key at a snapshot follows one pointer for each newer write of that key.
//
// Requires bytewise key order and a single writer. Readers may run concurrently with the writer.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_BTREE_MEMTABLE_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_BTREE_MEMTABLE_H_

#include <rocksdb/db.h>
#include <rocksdb/memtablerep.h>

#include <cstdint>
#include <functional>
#include <memory>

namespace synod::storage {

// Called whenever an iterator's Next() has visited another `count` entries that newer writes have
// replaced. The callback runs on the iterator's thread, so calls can be concurrent. It may block,
// because the memtable is not locked. Must not be null.
using OverwrittenEntriesCallback = std::function<void(uint64_t count)>;

std::shared_ptr<rocksdb::MemTableRepFactory> NewBtreeMemtableFactory(
    OverwrittenEntriesCallback on_overwritten_entries);

// Like db.NewIterator(), but the iterator passes the overwritten entries of a key in a B-tree
// memtable in one step. The column must not have merge operands.
std::unique_ptr<rocksdb::Iterator> NewSkippingIterator(rocksdb::DB& db,
                                                       const rocksdb::ReadOptions& options,
                                                       rocksdb::ColumnFamilyHandle* column);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_BTREE_MEMTABLE_H_
