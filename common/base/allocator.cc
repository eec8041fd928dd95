// The settings of jemalloc, which reads them by this name before main begins.
//
// Free pages go back to the system within two seconds, also while the program is idle, and blocks
// of 8 MiB and more at once: after a few large answers a node must not keep their memory.
extern "C" {
const char* malloc_conf = "background_thread:true,max_background_threads:1,dirty_decay_ms:2000";
}
