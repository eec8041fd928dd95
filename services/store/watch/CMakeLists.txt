# Dispatches store changes to watchers. Must not depend on clocks, threads or sockets.
synod_library(watch
  SOURCES watcher_group.cc hub.cc pinned_history.cc range_index.cc watcher_placement.cc
  DEPS synod::common synod::kv absl::function_ref absl::span)
