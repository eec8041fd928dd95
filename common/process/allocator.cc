// jemalloc options. jemalloc reads this symbol before main() starts.
//
// Free pages are returned to the OS within two seconds, even while the program is idle. Blocks of
// 32 MiB or more are returned immediately. This keeps a node from retaining memory after a few
// large responses.
//
// An event loop starts and ends its calls in batches. By default, a thread caches only 20 blocks of
// the size of a call, and trims its cache after every few calls.
extern "C" {
const char* malloc_conf =
    "background_thread:true,max_background_threads:1,dirty_decay_ms:2000,"
    "oversize_threshold:33554432,tcache_nslots_small_min:200,tcache_gc_incr_bytes:524288";
}
