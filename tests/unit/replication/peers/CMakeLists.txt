synod_test(peer_codec_test SOURCES peer_codec_test.cc DEPS synod::peer_codec)
synod_test(peer_transport_test
  SOURCES
    damaged_link_test.cc lease_link_test.cc peer_calls_test.cc peer_link_test.cc peer_node.cc
    peer_admission_test.cc peer_port_test.cc peer_transport_test.cc
  DEPS synod::peer_codec synod::peers synod::test_http2 synod::test_support absl::synchronization
  LOAD light)
