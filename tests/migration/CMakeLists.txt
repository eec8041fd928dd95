# Tests of following a real etcd cluster, of switching from it, and of recovering with its tools.
set(names etcd_tools follow mistakes pass_through)
set(labels clients release release clients)
foreach(name label IN ZIP_LISTS names labels)
  set(command ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py ${CMAKE_BINARY_DIR})
  synod_command_test(${name}_test COMMAND ${command}
    BUILD synod-node synod-balancer synodctl synod-bench
    LABELS ${label} TIMEOUT 600 PROPERTIES FIXTURES_REQUIRED go_clients)
  synod_command_test(${name}_etcd_3_5_test COMMAND ${command} --etcd-release=3.5
    BUILD synod-node synod-balancer synodctl synod-bench
    LABELS release TIMEOUT 1500 PROPERTIES FIXTURES_REQUIRED go_clients)
endforeach()

synod_command_test(follow_lag_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/lag_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl
  LABELS release TIMEOUT 600 PROPERTIES FIXTURES_REQUIRED go_clients)

set(command ${CMAKE_CURRENT_SOURCE_DIR}/histories_test.py ${CMAKE_BINARY_DIR})
synod_command_test(switch_histories_test COMMAND ${command}
  BUILD synod-node synod-balancer synodctl
  LABELS release TIMEOUT 1500 PROPERTIES FIXTURES_REQUIRED go_clients)
synod_command_test(switch_histories_etcd_3_5_test COMMAND ${command} --etcd-release=3.5
  BUILD synod-node synod-balancer synodctl
  LABELS release TIMEOUT 1500 PROPERTIES FIXTURES_REQUIRED go_clients)
