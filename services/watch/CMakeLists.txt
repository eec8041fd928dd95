# Who hears of which change of the store. Pure: no clock, thread or socket.
synod_library(watch
  SOURCES watcher_group.cc hub.cc range_index.cc
  DEPS synod::base synod::kv absl::function_ref absl::span)
