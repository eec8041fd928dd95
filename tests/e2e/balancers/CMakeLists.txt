# End-to-end tests of three balancers that share their settings, with TLS and users.
foreach(name shared_settings_test stored_routes_test owners_test explain_test)
  synod_command_test(${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/${name}.py ${CMAKE_BINARY_DIR}
    BUILD synod-node synod-balancer synodctl LABELS e2e full LOAD core)
endforeach()
