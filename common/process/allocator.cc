// jemalloc options. jemalloc reads this symbol before main() starts.
//
// Free pages are returned to the OS within two seconds, even while the program is idle. Blocks of
// 32 MiB or more are returned immediately. This keeps a node from retaining memory after a few
// large responses.
extern "C" {
const char* malloc_conf =
    "background_thread:true,max_background_threads:1,dirty_decay_ms:2000,oversize_threshold:"
    "33554432";
}
