# HTTP/2: connections of either side. A server, which speaks HTTP/1.1, too.
synod_library(http
  SOURCES
    browser_rules.cc
    client_connection.cc header_list.cc health_page.cc http1_session.cc http2_session.cc
    http2_session_frames.cc page_exchange.cc pages.cc refusals.cc request_rules.cc server.cc
    server_connection.cc server_thread.cc
  DEPS
    synod::net synod::log absl::flat_hash_map absl::inlined_vector absl::span absl::synchronization
    PkgConfig::nghttp2
  PRIVATE_DEPS absl::cleanup absl::memory http_parser)
synod_inline_more(synod_http)
