# Functions that define tests. Every test has a build target of the same name, so that tests/run.sh
# does not have to build tests that it will not run.
#
# tests/run.sh has three tiers (left). Each tier selects tests by their labels (right):
#   quick     unit
#   default   unit, integration, lint, sim, e2e
#   full      unit, integration, lint, sim, e2e, bugs, clients, package
find_package(GTest REQUIRED)

# Test code uses -O0, because tests spend most of their time in production code and optimization
# slows the build. All test code also uses -pthread, because some libraries add that flag and a
# precompiled header must be built with the same flags as the files that include it.
set(SYNOD_TEST_OPTIONS ${SYNOD_WARNINGS} ${SYNOD_UNOPTIMIZED} -pthread)

add_library(synod_test_main OBJECT ${CMAKE_SOURCE_DIR}/tests/support/test_main.cc)
target_compile_options(synod_test_main PRIVATE ${SYNOD_TEST_OPTIONS})
target_link_libraries(synod_test_main PUBLIC GTest::gmock)
target_precompile_headers(synod_test_main PRIVATE ${CMAKE_SOURCE_DIR}/tests/support/precompiled.h)

# This target exists only to build the precompiled header for tests that use the etcd API.
file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/empty.cc CONTENT "")
add_library(synod_etcd_headers OBJECT ${CMAKE_CURRENT_BINARY_DIR}/empty.cc)
target_compile_options(synod_etcd_headers PRIVATE ${SYNOD_TEST_OPTIONS})
target_include_directories(synod_etcd_headers PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(synod_etcd_headers PRIVATE GTest::gmock synod::stubs)
target_precompile_headers(synod_etcd_headers PRIVATE
  ${CMAKE_SOURCE_DIR}/tests/support/precompiled_etcd.h)

# Compiles TARGET without optimization and with the precompiled header that suits its dependencies.
function(synod_compile_as_test target)
  target_compile_options(${target} PRIVATE ${SYNOD_TEST_OPTIONS})
  target_link_libraries(${target} PRIVATE GTest::gmock)
  get_target_property(dependencies ${target} LINK_LIBRARIES)
  if(dependencies MATCHES "synod::(stubs|api_test_node|e2e_support|clients_support)")
    target_precompile_headers(${target} REUSE_FROM synod_etcd_headers)
  else()
    target_precompile_headers(${target} REUSE_FROM synod_test_main)
  endif()
endfunction()

# synod_test_library(NAME SOURCES a.cc ... [DEPS ...] [PRIVATE_DEPS ...])
# Like synod_library, for test support code whose speed does not matter.
function(synod_test_library name)
  synod_library(${name} ${ARGN})
  synod_compile_as_test(synod_${name})
endfunction()

# synod_command_test(NAME COMMAND program argument ... [BUILD target ...] [LABELS unit]
#                    [TIMEOUT seconds] [PROPERTIES name value ...])
# Defines a test that runs a command. BUILD lists the targets that the command needs. If the command
# exits with code 77, the test is reported as skipped.
function(synod_command_test name)
  cmake_parse_arguments(PARSE_ARGV 1 ARG "" "TIMEOUT" "COMMAND;BUILD;LABELS;PROPERTIES")
  if(NOT ARG_LABELS)
    set(ARG_LABELS unit)
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 120)
  endif()
  if(NOT TARGET ${name})
    add_custom_target(${name})
  endif()
  if(ARG_BUILD)
    add_dependencies(${name} ${ARG_BUILD})
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND})
  set_tests_properties(${name} PROPERTIES
    LABELS "${ARG_LABELS}" TIMEOUT ${ARG_TIMEOUT} SKIP_RETURN_CODE 77 ${ARG_PROPERTIES})
endfunction()

# synod_test(NAME SOURCES a_test.cc ... [DEPS ...] [ARGS argument ...] [LABELS unit]
#            [TIMEOUT seconds] [SLOW filter])
# Defines a GoogleTest program. If no test case fails but at least one is skipped, CTest reports the
# whole program as skipped. SLOW is a GoogleTest filter. The matching cases run as a separate test,
# NAME_slow, outside the quick tier.
function(synod_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT;SLOW" "SOURCES;DEPS;ARGS;LABELS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${name} PRIVATE ${ARG_DEPS} synod_test_main)
  synod_compile_as_test(${name})
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  if(ARG_SLOW)
    synod_command_test(${name}_slow
      COMMAND ${name} --gtest_filter=${ARG_SLOW} BUILD ${name} LABELS integration TIMEOUT 300)
    list(APPEND ARG_ARGS --gtest_filter=-${ARG_SLOW})
  endif()
  synod_command_test(${name}
    COMMAND ${name} ${ARG_ARGS} LABELS ${ARG_LABELS} TIMEOUT ${ARG_TIMEOUT})
endfunction()
