synod_library(url
  SOURCES initial_cluster.cc url.cc
  DEPS absl::status absl::statusor absl::strings)

# Sockets, the event loop and the dialer.
synod_library(net
  SOURCES address_ranges.cc byte_queue.cc dialer.cc event_loop.cc socket.cc transport.cc
  DEPS synod::base synod::tls absl::statusor absl::strings absl::synchronization absl::time
  PRIVATE_DEPS synod::url absl::cleanup OpenSSL::SSL)
