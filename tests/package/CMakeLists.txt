# Tests of the archive, the Debian package and the container image (docs/internals/testing.md).
synod_command_test(build_commit COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/commit.sh LABELS integration)

if(SYNOD_SANITIZER OR CMAKE_BUILD_TYPE STREQUAL "Debug")
  return()
endif()

synod_command_test(hardening
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/hardening.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD programs LABELS integration)
synod_command_test(archive
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/archive.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD programs LABELS release package TIMEOUT 900)
synod_command_test(client_stubs
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/client_stubs.sh ${CMAKE_BINARY_DIR}
  BUILD programs LABELS release TIMEOUT 1500)

set(work_dir ${CMAKE_BINARY_DIR}/package)
synod_command_test(debian_package
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/debian.sh ${CMAKE_BINARY_DIR} ${work_dir}
  BUILD programs LABELS release package PROPERTIES FIXTURES_SETUP deb)
synod_command_test(debian_systemd
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/systemd.sh ${work_dir}
  LABELS release package TIMEOUT 900 PROPERTIES FIXTURES_REQUIRED deb)
synod_command_test(container_image
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/image.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD programs LABELS release package)
synod_command_test(compose
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/compose.sh ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}
  BUILD programs LABELS release package)
