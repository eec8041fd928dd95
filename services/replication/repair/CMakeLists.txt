# Finds and repairs damage in a member's data. repairer.h has an overview. Like peers, this library
# uses only the value types in cluster/interface, so it does not depend on the cluster library.
synod_library(repair SOURCES copy_finder.cc repairer.cc scrubber.cc DEPS synod::group)
