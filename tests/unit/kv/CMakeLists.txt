synod_test(kv_test
  SOURCES
    access_test.cc alarms_test.cc response_size_test.cc changes_test.cc command_test.cc compaction_test.cc
    apply_cost_test.cc dedup/dedup_eviction_test.cc dedup/dedup_request_id_test.cc dedup/dedup_session_test.cc
    hash_test.cc large_ranges_test.cc large_values_test.cc leases_test.cc
    large_leases_test.cc range_test.cc auth_store_test.cc skip_path_test.cc state_machine_test.cc
    reference_model_test.cc txn_test.cc validate_test.cc version_cache_test.cc support/random_requests.cc support/text.cc
    support/reference_model.cc
  DEPS synod::kv synod::memory_engine Threads::Threads
  SLOW KeyBudgetTest.*:LargeRangesTest.*:Seeds/ReferenceModelTest.*)

# The only multithreaded kv test. tests/tsan.sh runs it under ThreadSanitizer.
synod_test(kv_concurrent_test
  SOURCES concurrent_reads_test.cc DEPS synod::kv synod::memory_engine Threads::Threads)
