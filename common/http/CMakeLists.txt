# HTTP/2 client and server connections, and a server that also supports HTTP/1.1.
synod_library(http
  SOURCES
    server/origin_policy.cc
    client_connection.cc header_list.cc http1_parser.cc http1_session.cc http2_session.cc
    server/endpoint_exchange.cc server/endpoints.cc server/connection_limit.cc request_validation.cc server/server.cc
    server/server_connection.cc trace_context.cc
  DEPS
    synod::net synod::log absl::flat_hash_map absl::inlined_vector absl::span
    absl::synchronization PkgConfig::nghttp2
  PRIVATE_DEPS absl::cleanup absl::memory Boost::headers)
# Exclude the HTTP/1.1 parser from the unity build to keep Boost's headers and macros out of the
# other sources. Disable Boost's assertions, because an assertion in Beast 1.81 fails on a valid
# request if an empty chunked body arrives one byte at a time.
set_source_files_properties(http1_parser.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON COMPILE_DEFINITIONS BOOST_DISABLE_ASSERTS)
synod_raise_inlining_limit(synod_http)
