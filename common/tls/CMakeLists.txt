# Certificate handling and TLS for Synod's event loops.
synod_library(tls
  SOURCES certificates.cc peer_rules.cc tls_context.cc tls_files.cc
  DEPS synod::base synod::config synod::log absl::statusor absl::strings absl::synchronization
  PRIVATE_DEPS OpenSSL::SSL)
