# End-to-end tests of security features and of the handling of invalid input.
synod_e2e_test(bad_input_test)
synod_e2e_test(certificates_test)
synod_e2e_test(exposure_test)
synod_e2e_test(malformed_requests_test LABELS faults)
synod_e2e_test(tls_test)
synod_command_test(trust_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/trust_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)
synod_command_test(revocation_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/revocation_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl LABELS e2e LOAD light)
