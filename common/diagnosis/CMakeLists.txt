# The health verdict that the balancer and synodctl share.
synod_library(diagnosis
  SOURCES diagnose.cc findings.cc roster.cc
  DEPS synod::base synod::protos synod::tls
  PRIVATE_DEPS absl::str_format)
