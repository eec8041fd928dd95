# Compatibility between releases (docs/testing.md). RollingUpgradeTest needs the programs of an
# earlier release, so run.sh runs it and CTest does not.
synod_e2e_test(upgrade_test EXCLUDE RollingUpgradeTest.*
  SOURCES rolling_upgrade_test.cc ../e2e/recovery/bare_connection.cc ../e2e/recovery/checked_load.cc)

synod_command_test(upgrade_data_directories
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/data_directory.py check --programs=${CMAKE_BINARY_DIR}/bin
  BUILD synod-node LABELS e2e full)
