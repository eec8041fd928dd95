// The O_DIRECT implementation of DirectWriter (env.h).
//
// Like the page cache, it writes whole blocks of 4 KiB, and writes a partially filled block again
// with the same leading bytes. Smaller writes would fail on a device with 4 KiB sectors, and would
// cost a read-modify-write cycle on a device that emulates 512-byte sectors.
//
// Reads still use the page cache and its readahead. Linux invalidates the cached pages that a
// direct write covers before the write returns.
#ifndef SYNOD_SERVICES_STORAGE_POSIX_DIRECT_WRITER_H_
#define SYNOD_SERVICES_STORAGE_POSIX_DIRECT_WRITER_H_

#include <cstdint>
#include <memory>
#include <string>

#include "services/storage/env.h"

namespace synod::storage {

// Implements File::NewDirectWriter() for the file that is open as `fd`. The writer opens its own
// descriptor. Returns null if that fails, or if `path` no longer names the same file.
std::unique_ptr<DirectWriter> NewPosixDirectWriter(const std::string& path, int fd,
                                                   uint64_t offset);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_POSIX_DIRECT_WRITER_H_
