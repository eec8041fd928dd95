# The code that all programs share. It is one library, because each translation unit compiles the
# same templates again. tests/lint enforces the dependencies between its directories.
synod_library(common
  SOURCES
    base/byte_size.cc base/check.cc base/cluster_uuid.cc base/escaping.cc base/parse.cc
    base/random.cc base/suggestion.cc base/time_text.cc base/utf8.cc base/version.cc
    config/config_file.cc config/flag_help.cc config/flags.cc config/reload.cc
    config/user_file.cc
    diagnosis/diagnose.cc diagnosis/findings.cc diagnosis/roster.cc diagnosis/shards.cc
    diagnosis/election.cc
    etcd/errors.cc etcd/http_responses.cc etcd/methods.cc etcd/revision_clock.cc
    etcd/session_write.cc etcd/shard_map.cc
    grpc/client_call.cc grpc/client_channel.cc grpc/decoded_size.cc grpc/gateway/gateway_errors.cc
    grpc/gateway/json_codec.cc grpc/gateway/json_gateway.cc grpc/gateway/json_printer.cc
    grpc/grpc_headers.cc grpc/message_reader.cc grpc/outcome.cc grpc/server_call.cc grpc/service.cc
    grpc/slow_clients.cc grpc/upload_throttle.cc
    http/client_connection.cc http/header_list.cc http/http1_parser.cc http/http1_session.cc
    http/header_field_limiter.cc http/nghttp2_support.cc
    http/http2_session.cc http/request_validation.cc http/server/connection_limit.cc
    http/server/endpoint_exchange.cc http/server/endpoints.cc http/server/origin_policy.cc
    http/server/proxy_protocol.cc
    http/server/server.cc http/server/server_connection.cc http/trace_context.cc
    limits/descriptor_budget.cc limits/fair_pool.cc limits/fair_share.cc limits/memory_budget.cc
    limits/resource_limits.cc
    log/log_outputs.cc log/logger.cc log/repeat_limiter.cc
    metrics/instruments.cc metrics/metrics_endpoint.cc
    net/address_ranges.cc net/byte_queue.cc net/dialer.cc net/event_loop.cc net/initial_cluster.cc
    net/address_memory.cc net/liveness.cc net/read_buffer.cc net/socket.cc net/tls_stream.cc
    net/transport.cc net/url.cc
    process/service_manager.cc process/signal_cleanup.cc process/stop_signals.cc
    thread/task_queue.cc thread/thread.cc thread/thread_worker.cc thread/work_pool.cc
    tls/certificates.cc tls/issuer.cc tls/peer_rules.cc tls/revocation_list.cc tls/spiffe.cc
    tls/tls_context.cc tls/tls_files.cc
    tracing/exporter.cc tracing/sampler.cc tracing/span.cc tracing/tracing_options.cc
  DEPS
    synod::protos absl::flat_hash_map absl::flat_hash_set absl::function_ref absl::inlined_vector
    absl::span absl::status absl::statusor absl::strings absl::synchronization absl::time
    OpenSSL::Crypto PkgConfig::nghttp2 prometheus-cpp::core Threads::Threads
  PRIVATE_DEPS
    absl::cleanup absl::cord absl::memory absl::str_format Boost::headers
    nlohmann_json::nlohmann_json OpenSSL::SSL PkgConfig::yaml spdlog::spdlog ZLIB::ZLIB)
target_compile_definitions(synod_common PRIVATE SYNOD_RELEASE="${PROJECT_VERSION}")
synod_raise_inlining_limit(synod_common)
# Exclude the HTTP/1.1 parser from the unity build to keep Boost's headers and macros out of the
# other sources. Disable Boost's assertions, because an assertion in Beast 1.81 fails on a valid
# request if an empty chunked body arrives one byte at a time.
set_source_files_properties(http/http1_parser.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON COMPILE_DEFINITIONS BOOST_DISABLE_ASSERTS)

# TLS credentials for the gRPC C++ library, which synod-node does not link.
synod_library(grpc_credentials SOURCES grpc/credentials.cc DEPS synod::common gRPC::grpc++)

# Defines BuildCommit() (see base/version.h). Only programs link this library.
add_custom_target(synod_write_commit
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/commit.cc
    -P ${CMAKE_SOURCE_DIR}/cmake/WriteCommit.cmake
  BYPRODUCTS commit.cc COMMENT "Checking the commit" VERBATIM)
add_library(synod_commit OBJECT ${CMAKE_CURRENT_BINARY_DIR}/commit.cc)
set_target_properties(synod_commit PROPERTIES UNITY_BUILD OFF)
add_dependencies(synod_commit synod_write_commit)
add_library(synod::commit ALIAS synod_commit)

# Links jemalloc into a program. Use this library if the program allocates memory on one thread and
# frees it on another. glibc's allocator handles that pattern slowly. In a sanitizer build, the
# sanitizer's allocator is used instead.
synod_library(allocator)
if(NOT SYNOD_SANITIZER)
  target_sources(synod_allocator INTERFACE process/allocator.cc)
  target_link_libraries(synod_allocator INTERFACE PkgConfig::jemalloc)
endif()
