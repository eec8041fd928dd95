# End-to-end tests of the Store service and of the commands that use it.
set_property(DIRECTORY PROPERTY LABELS store)
synod_e2e_test(du_test)
synod_e2e_test(key_history_test)
synod_e2e_test(restricted_user_test)
synod_e2e_test(txn_command_test)
synod_e2e_test(undo_command_test)
synod_e2e_test(top_by_test)
synod_e2e_test(changes_test DEPS synod::etcd_snapshot)
synod_e2e_test(archive_faults_test DEPS synod::archive synod::etcd_snapshot LOAD core LABELS
  clients)
synod_e2e_test(encrypted_snapshot_test)
synod_e2e_test(s3_test DEPS synod::archive LABELS clients)
synod_e2e_test(backup_commands_test DEPS synod::etcd_snapshot)
