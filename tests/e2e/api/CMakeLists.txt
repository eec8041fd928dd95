# End-to-end tests of the API and load balancing.
synod_e2e_test(auth_test EXCLUDE */Newest FAST SynodctlAuthTest.* TokenTest.*)
# The */Newest cases need the newest etcd. Debian does not package it, so the go_clients fixture
# builds it from source.
synod_test(auth_clients_test SOURCES auth_test.cc ONLY */Newest BUILD programs
  LABELS clients PROPERTIES FIXTURES_REQUIRED go_clients)
synod_e2e_test(lease_test FAST *.CanBeRenewed*/BalancerTlsAuth)
synod_e2e_test(lock_test FAST *.SynodctlMatchesEtcdctl*)
synod_e2e_test(policies_test LOAD machine FAST *.EachPolicy* *.Switching*)
synod_e2e_test(pools_test DEPS synod::test_http2 FAST *.FollowsRegistry* CatchAllPoolTest.*)
synod_e2e_test(watch_e2e_test FAST *.MissesNoEvents*)
