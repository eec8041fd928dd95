# Finds and repairs damage in a member's data. repairer.h has an overview.
synod_library(repair SOURCES copy_finder.cc repairer.cc scrubber.cc DEPS synod::group)
