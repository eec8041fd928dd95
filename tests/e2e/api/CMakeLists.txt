# End-to-end tests of the API and load balancing.
synod_e2e_test(auth_test ARGS --gtest_filter=-*/Newest)
# The */Newest cases need the newest etcd. Debian does not package it, so the go_clients fixture
# builds it from source.
synod_command_test(auth_clients_test COMMAND auth_test --gtest_filter=*/Newest BUILD auth_test
  LABELS clients TIMEOUT 300 PROPERTIES RUN_SERIAL TRUE FIXTURES_REQUIRED go_clients)
synod_e2e_test(lease_test)
synod_e2e_test(lock_test)
synod_e2e_test(policies_test)
synod_e2e_test(watch_e2e_test)
