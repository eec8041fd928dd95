# Tests of the programs among the services of a cloud: S3, IAM, DNS and changing backends.
foreach(name aws_credentials backup_agent changing_backends first_use interruption member_restore)
  synod_command_test(${name}_test
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py ${CMAKE_BINARY_DIR}
    BUILD synod-node synod-balancer synodctl synod-bench faulty_resolver skewed_clock
    LABELS clients TIMEOUT 600 LOAD light PROPERTIES FIXTURES_REQUIRED python_clients)
endforeach()
set_property(TEST changing_backends_test APPEND PROPERTY FIXTURES_REQUIRED go_clients)
