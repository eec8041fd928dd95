# Functions that define tests. Each NAME is also a build target, so that tests/run.sh does not have
# to build tests that it will not run. docs/internals/testing.md describes the labels.
find_package(GTest REQUIRED)

# Test code is not optimized, because tests spend most of their time in production code. All of it
# is compiled with the same options, which lets it share one precompiled header.
add_library(synod_test_options INTERFACE)
target_compile_definitions(synod_test_options INTERFACE
  SYNOD_SOURCE_DIR="${CMAKE_SOURCE_DIR}" SYNOD_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
target_link_libraries(synod_test_options INTERFACE GTest::gmock absl::synchronization synod::stubs)

synod_precompile(test ${CMAKE_SOURCE_DIR}/tests/support/precompiled.h)

add_library(synod_test_main OBJECT ${CMAKE_SOURCE_DIR}/tests/support/test_main.cc)
synod_apply_profile(synod_test_main test)

# synod_test_library(NAME SOURCES a.cc ... [DEPS ...] [PRIVATE_DEPS ...])
# Like synod_library, for test support code whose speed does not matter.
function(synod_test_library name)
  synod_library(${name} PROFILE test ${ARGN})
endfunction()

# Adds a test to CTest. Takes the options of synod_command_test, except for BUILD.
function(synod_add_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LOAD" "COMMAND;LABELS;FIXTURES;PROPERTIES" ${ARGN})
  if(NOT ARG_LABELS)
    set(ARG_LABELS unit)
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 600) # Only ends a test that hangs. The others may share two cores.
  endif()
  if(SYNOD_SANITIZER OR CMAKE_CROSSCOMPILING)
    math(EXPR ARG_TIMEOUT "${ARG_TIMEOUT} * 10")
  endif()
  if(SYNOD_SANITIZER STREQUAL "thread" AND "e2e" IN_LIST ARG_LABELS)
    set(ARG_LOAD machine) # Under ThreadSanitizer, even a light load saturates the cores.
  endif()
  if(ARG_LOAD STREQUAL "machine")
    list(APPEND ARG_PROPERTIES RUN_SERIAL ON)
  elseif(SYNOD_SANITIZER OR NOT ARG_LOAD STREQUAL "light")
    list(APPEND ARG_PROPERTIES PROCESSORS 3)
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  set_tests_properties(${name} PROPERTIES LABELS "${ARG_LABELS}" TIMEOUT ${ARG_TIMEOUT}
    FIXTURES_REQUIRED "${ARG_FIXTURES}" SKIP_RETURN_CODE 77
    ENVIRONMENT_MODIFICATION SYNOD_PROGRAMS=set:${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${ARG_PROPERTIES})
endfunction()

# synod_command_test(NAME COMMAND program argument ... [BUILD target ...] [LABELS unit]
#                    [TIMEOUT seconds] [LOAD light|core|machine] [FIXTURES fixture ...]
#                    [PROPERTIES name value ...])
# Defines a test that runs a command. BUILD lists the targets that the command needs. If the command
# exits with code 77, the test is reported as skipped.
#
# LOAD determines how many tests run at once. tests/run.sh gives CTest three slots per core.
#   light     mostly waits, and takes one slot
#   core      keeps about one core busy, and takes three slots (the default)
#   machine   saturates the cores or the disk, or compares latencies, and runs alone
function(synod_command_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LOAD" "COMMAND;BUILD;LABELS;FIXTURES;PROPERTIES" ${ARGN})
  add_custom_target(${name})
  if(ARG_BUILD)
    add_dependencies(${name} ${ARG_BUILD})
  endif()
  synod_add_test(${name} COMMAND ${ARG_COMMAND} LABELS ${ARG_LABELS} TIMEOUT ${ARG_TIMEOUT}
    LOAD ${ARG_LOAD} FIXTURES ${ARG_FIXTURES} PROPERTIES ${ARG_PROPERTIES})
endfunction()

# Sets `result` to the GoogleTest cases in `source`, each as TIER/SUITE/CASE. The cases are read from
# the source, so that CTest can select them before they are built.
function(synod_find_cases source result)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
  file(READ ${source} text)
  set(case "\n(// Tier: (default|full|clients|release)\n)? *(TYPED_TEST|TEST|TEST_F|TEST_P)")
  string(APPEND case "\\(([A-Za-z0-9_]+),[ \n]*([A-Za-z0-9_]+)\\)")
  string(REGEX MATCHALL "${case}" cases "${text}")
  string(REGEX REPLACE "${case}" "" text "${text}")
  if(text MATCHES "// Tier:[^\n]*")
    message(FATAL_ERROR "${source}: '${CMAKE_MATCH_0}' must name the tier default, full, clients "
      "or release, and stand directly above a test")
  endif()
  list(TRANSFORM cases REPLACE "\n// Tier: ([a-z]+)" "\\1")
  list(TRANSFORM cases REPLACE "\n *[A-Z_]+\\(([^,]+),[ \n]*(.+)\\)" "/\\1/\\2")
  set(${result} ${cases} PARENT_SCOPE)
endfunction()

# synod_test(NAME SOURCES a_test.cc ... [DEPS ...] [options of synod_command_test ...])
# Defines a test NAME.SUITE.CASE for each GoogleTest case in SOURCES. It runs the case with all of
# its parameters. A comment "// Tier: TIER" directly above a case overrides the labels:
#   default   removes the labels "full" and "release"
#   full      adds that label
#   clients   replaces the labels, and provides the newest etcd
#   release   adds that label, and runs the case alone
#
# All tests of a component, such as tests/unit/store/kv or tests/e2e, share one program (kv_tests,
# e2e_tests), because most of the time to build a test is spent on its headers and on linking.
function(synod_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LOAD" "SOURCES;DEPS;BUILD;LABELS;FIXTURES" ${ARGN})
  file(RELATIVE_PATH directory ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR})
  string(REGEX MATCH "^tests/(unit/)?(store/|replication/|tools/)?([^/]+)" _ ${directory})
  set(program ${CMAKE_MATCH_3}_tests)
  if(NOT TARGET ${program})
    add_executable(${program})
    target_link_libraries(${program} PRIVATE synod_test_main)
    synod_apply_profile(${program} test)
    set_target_properties(${program} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  endif()
  target_sources(${program} PRIVATE ${ARG_SOURCES})
  target_link_libraries(${program} PRIVATE ${ARG_DEPS})
  add_custom_target(${name})
  add_dependencies(${name} ${program} ${ARG_BUILD})

  if(NOT ARG_LABELS)
    set(ARG_LABELS unit)
  endif()
  if(NOT "unit" IN_LIST ARG_LABELS)
    set(properties RESOURCE_LOCK ${name}) # These cases may share files, so they run one at a time.
  endif()
  foreach(source ${ARG_SOURCES})
    cmake_path(ABSOLUTE_PATH source NORMALIZE)
    synod_find_cases(${source} cases)
    foreach(entry ${cases})
      string(REGEX MATCH "^(.*)/(.+)/(.+)$" _ ${entry})
      set(tier "${CMAKE_MATCH_1}")
      set(suite ${CMAKE_MATCH_2})
      set(case ${CMAKE_MATCH_3})
      set(labels ${ARG_LABELS})
      set(overrides)
      if(tier STREQUAL "default")
        list(REMOVE_ITEM labels full release)
      elseif(tier STREQUAL "full")
        set(overrides LABELS full TIMEOUT 900)
      elseif(tier STREQUAL "clients")
        set(labels clients)
        set(overrides FIXTURES go_clients)
      elseif(tier STREQUAL "release")
        set(overrides LABELS release TIMEOUT 1500 LOAD machine)
      endif()
      # The other patterns match the instances of a TEST_P and of a TYPED_TEST.
      set(filter ${suite}.${case}:${suite}.${case}/*:*/${suite}.${case}/*:${suite}/*.${case})
      synod_add_test(${name}.${suite}.${case} COMMAND ${program} --gtest_filter=${filter}
        LABELS ${labels} TIMEOUT ${ARG_TIMEOUT} LOAD ${ARG_LOAD} FIXTURES ${ARG_FIXTURES}
        PROPERTIES ${properties} ${overrides})
    endforeach()
  endforeach()
endfunction()
