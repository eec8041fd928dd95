# Fuzz targets for the parsers of untrusted input. Each target also checks the parser's invariants.
if(SYNOD_SANITIZER STREQUAL "fuzzer")
  set(profile optimized)
else()
  set(profile test)
endif()
synod_library(fuzz_targets PROFILE ${profile}
  SOURCES
    api_client.cc
    connection.cc
    request_generator.cc
    served_client.cc
    target.cc
    targets/addresses.cc
    targets/api_sequences.cc
    targets/backend_responses.cc
    targets/backups.cc
    targets/cluster_views.cc
    targets/commands.cc
    targets/config_files.cc
    targets/envelopes.cc
    targets/etcd_requests.cc
    targets/grpc_headers.cc
    targets/grpc_messages.cc
    targets/http1_requests.cc
    targets/http2_requests.cc
    targets/log_files.cc
    targets/log_segments.cc
    targets/peer_messages.cc
    targets/resumable_streams.cc
    targets/snapshots.cc
    targets/tokens.cc
    targets/txn_scripts.cc
    targets/values.cc
  DEPS absl::strings
  PRIVATE_DEPS
    synod::api synod::etcd_snapshot synod::common synod::control synod::ctl synod::fault_env
    synod::kv synod::peer_codec synod::memory_engine
    synod::balancer synod::storage synod::test_http2 PkgConfig::xxhash
    synod::api_test_node synod::test_support OpenSSL::Crypto ZLIB::ZLIB Boost::headers
    synod::archive synod::protos)

synod_test(fuzz_replay_test SOURCES mutation.cc replay_test.cc DEPS synod::fuzz_targets
  LABELS integration full)

# Built and run by tests/fuzz.sh. Clang's libFuzzer provides main().
if(SYNOD_SANITIZER STREQUAL "fuzzer")
  synod_binary(synod-fuzz SOURCES libfuzzer.cc DEPS synod::fuzz_targets)
  target_link_options(synod-fuzz PRIVATE -fsanitize=fuzzer)
endif()
