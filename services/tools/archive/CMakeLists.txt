# Continuous backups, object storage and the encryption of backups. Only synodctl links this
# library.
synod_library(archive
  SOURCES
    curl_transfer.cc directory_store.cc envelope.cc keys.cc libcurl.cc object_store.cc s3_config.cc
    s3_store.cc snapshot_file.cc aws_credentials.cc aws_request.cc
    archive_reader.cc catalog.cc layout.cc object_io.cc restore.cc
    agent/agent.cc agent/base_writer.cc agent/journal.cc agent/maintainer.cc agent/policy.cc
    agent/tailer.cc
  DEPS synod::etcd_snapshot synod::common synod::protos absl::btree absl::function_ref
  PRIVATE_DEPS
    ${CMAKE_DL_LIBS} synod::storage Boost::headers PkgConfig::sodium
    PkgConfig::xxhash PkgConfig::libzstd absl::str_format absl::flat_hash_set
    nlohmann_json::nlohmann_json)

# libcurl is loaded by name (libcurl.h), and that name differs between its builds.
get_target_property(libcurl_file CURL::libcurl LOCATION)
execute_process(COMMAND ${CMAKE_OBJDUMP} --private-headers ${libcurl_file}
  OUTPUT_VARIABLE libcurl_headers COMMAND_ERROR_IS_FATAL ANY)
if(NOT libcurl_headers MATCHES "SONAME +([^\n]+)")
  message(FATAL_ERROR "${libcurl_file} is not a shared library")
endif()
target_compile_definitions(synod_archive PRIVATE SYNOD_LIBCURL_NAME="${CMAKE_MATCH_1}")
target_include_directories(synod_archive SYSTEM PUBLIC
  $<TARGET_PROPERTY:CURL::libcurl,INTERFACE_INCLUDE_DIRECTORIES>)
