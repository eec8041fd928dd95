# Functions that define tests. Every test has a build target of the same name, so that tests/run.sh
# does not have to build tests that it will not run. docs/internals/testing.md describes the labels.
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

# synod_command_test(NAME COMMAND program argument ... [BUILD target ...] [LABELS unit]
#                    [TIMEOUT seconds] [LOAD light|core|machine] [PROPERTIES name value ...])
# Defines a test that runs a command. BUILD lists the targets that the command needs. If the command
# exits with code 77, the test is reported as skipped.
#
# LOAD determines how many tests run at once. tests/run.sh gives CTest two slots per core.
#   light     mostly waits, and takes one slot
#   core      keeps about one core busy, and takes two slots (the default)
#   machine   saturates the cores or the disk, or compares latencies, and runs alone
function(synod_command_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LOAD" "COMMAND;BUILD;LABELS;PROPERTIES" ${ARGN})
  if(NOT ARG_LABELS)
    set(ARG_LABELS unit)
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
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
    list(APPEND ARG_PROPERTIES PROCESSORS 2)
  endif()
  add_custom_target(${name})
  if(ARG_BUILD)
    add_dependencies(${name} ${ARG_BUILD})
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  set_tests_properties(${name} PROPERTIES
    LABELS "${ARG_LABELS}" TIMEOUT ${ARG_TIMEOUT} SKIP_RETURN_CODE 77 ${ARG_PROPERTIES})
endfunction()

# synod_test(NAME SOURCES a_test.cc ... [DEPS ...]
#            [SLOW pattern ... | FAST pattern ... | ONLY pattern ...] [EXCLUDE pattern ...]
#            [options of synod_command_test ...])
# Defines a test that runs the GoogleTest cases in SOURCES. ONLY and EXCLUDE narrow them down with
# GoogleTest patterns. The cases that match SLOW, or that do not match FAST, run as a separate test,
# NAME_slow, which has the additional label "full". If no case fails but at least one is skipped,
# CTest reports the test as skipped.
#
# All tests of a component, such as tests/unit/store/kv or tests/e2e, share one program (kv_tests,
# e2e_tests), because most of the time to build a test is spent on its headers and on linking.
function(synod_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;LOAD"
    "SOURCES;SLOW;FAST;ONLY;EXCLUDE;DEPS;BUILD;LABELS;PROPERTIES" ${ARGN})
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

  list(TRANSFORM ARG_SOURCES PREPEND ${directory}/)
  if(NOT ARG_LABELS)
    set(ARG_LABELS unit)
  endif()
  set(common BUILD ${program} ${ARG_BUILD} LABELS ${ARG_LABELS} TIMEOUT ${ARG_TIMEOUT}
    LOAD ${ARG_LOAD} PROPERTIES ${ARG_PROPERTIES} COMMAND ${program} ${ARG_SOURCES})
  foreach(patterns SLOW FAST ONLY EXCLUDE)
    list(JOIN ARG_${patterns} : ${patterns})
  endforeach()
  # An empty list before the hyphen selects all cases.
  synod_command_test(${name} ${common} --gtest_filter=${ONLY}${FAST}-${SLOW}:${EXCLUDE})
  if(SLOW OR FAST)
    synod_command_test(${name}_slow ${common} --gtest_filter=${SLOW}-${FAST}:${EXCLUDE}
      LABELS full TIMEOUT 900)
  endif()
endfunction()
