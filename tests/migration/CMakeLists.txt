# Tests of following a real etcd cluster, and of switching from it.
set(follow_test ${CMAKE_CURRENT_SOURCE_DIR}/follow_test.py ${CMAKE_BINARY_DIR})
synod_command_test(follow_test COMMAND ${follow_test}
  BUILD synod-node synod-balancer synodctl
  LABELS clients TIMEOUT 600 PROPERTIES FIXTURES_REQUIRED go_clients)
synod_command_test(follow_etcd_3_5_test COMMAND ${follow_test} --etcd-release=3.5
  BUILD synod-node synod-balancer synodctl
  LABELS release TIMEOUT 1500 PROPERTIES FIXTURES_REQUIRED go_clients)
