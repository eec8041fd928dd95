# Clients and servers for tests of the HTTP/2 data plane. Some are built on the real gRPC library.
# The others are scripted HTTP/2 peers that can misbehave.
synod_test_library(test_http2
  SOURCES frame_bytes.cc grpc_echo.cc raw_peer.cc
  DEPS synod::common absl::strings absl::synchronization absl::time gRPC::grpc++ PkgConfig::nghttp2)
