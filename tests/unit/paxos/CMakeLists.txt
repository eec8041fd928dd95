synod_test(paxos_test
  SOURCES
    incarnations_test.cc
    leader_placement_test.cc
    membership_test.cc
    components_test.cc
    paxos_paper_test.cc
    promises_test.cc
    repair_test.cc
    replica_test.cc
    slow_log_test.cc
    value_test.cc
  DEPS synod::paxos)
