synod_test(ctl_test
  SOURCES
    backup_directory_test.cc command_line_test.cc download_test.cc json_test.cc long_running_test.cc
    program_test.cc shard_commands_test.cc table_test.cc tls_commands_test.cc top_test.cc
    txn_script_test.cc value_text_test.cc
  DEPS synod::archive synod::ctl
    synod::common synod::test_support nlohmann_json::nlohmann_json LOAD light)

synod_command_test(ctl_completion
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/completion.sh $<TARGET_FILE:synodctl>
  BUILD synodctl LABELS tools)
