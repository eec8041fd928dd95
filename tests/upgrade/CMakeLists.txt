# Compatibility between releases (docs/internals/testing.md).

# The programs of an imaginary next release. Its node consists of the same libraries, but has one
# more cluster version.
set(next_release ${CMAKE_BINARY_DIR}/next-release)
get_target_property(node_libraries synod-node LINK_LIBRARIES)
synod_binary(synod-next-node SOURCES ${CMAKE_SOURCE_DIR}/services/node/main.cc
  DEPS synod::next_version ${node_libraries})
set_target_properties(synod-next-node PROPERTIES
  OUTPUT_NAME synod-node RUNTIME_OUTPUT_DIRECTORY ${next_release})
file(MAKE_DIRECTORY ${next_release})
file(CREATE_LINK ../bin/synod-balancer ${next_release}/synod-balancer SYMBOLIC)

synod_e2e_test(upgrade_test
  SOURCES rolling_upgrade_test.cc ../e2e/recovery/bare_connection.cc ../e2e/recovery/checked_load.cc
  DEPS synod::kv BUILD synod-next-node LOAD core LABELS release)

synod_command_test(upgrade_data_directories
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/data_directory.py check --programs=${CMAKE_BINARY_DIR}/bin
    --next-programs=${next_release}
  BUILD synod-node synod-next-node LABELS e2e full)

synod_command_test(upgrade_backups
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/backups.py check --programs=${CMAKE_BINARY_DIR}/bin
  BUILD synod-node synodctl LABELS e2e full)

synod_command_test(upgrade_release_1_directories
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/release_1.py --programs=${CMAKE_BINARY_DIR}/bin
  BUILD synod-node synodctl LABELS e2e full)

foreach(data member cluster)
  synod_command_test(upgrade_conversion_${data}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/conversion.py ${data} --programs=${CMAKE_BINARY_DIR}/bin
    BUILD synod-node synod-balancer synodctl LABELS e2e full)
endforeach()
