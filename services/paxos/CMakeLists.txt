# The Paxos algorithm, as a deterministic library. It must not depend on clocks, threads, sockets or
# disks.
synod_library(paxos
  SOURCES
    acceptor.cc
    catch_up.cc
    command_queue.cc
    configuration.cc
    incarnations.cc
    election.cc
    learner.cc
    message.cc
    outbox.cc
    promises.cc
    proposer.cc
    read_index.cc
    replica_core.cc
    replica_failover.cc
    replica_messages.cc
    replica_membership.cc
    value.cc
  DEPS synod::base absl::inlined_vector)
