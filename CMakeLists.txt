cmake_minimum_required(VERSION 4.4)

# As a subdirectory of another project, Synod provides only its client stubs.
if(NOT CMAKE_CURRENT_SOURCE_DIR STREQUAL CMAKE_SOURCE_DIR)
  add_subdirectory(protos EXCLUDE_FROM_ALL)
  return()
endif()

include(cmake/SelectCompiler.cmake)
project(synod VERSION 2.1.0 LANGUAGES CXX)

option(BUILD_TESTING "Build the tests, the simulator and the benchmarks" ON)
option(SYNOD_WERROR "Treat compiler warnings as errors" OFF)

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
include(StandardLibrary)
include(SynodBuild)
include(SynodDependencies)

# Each directory may depend only on the directories listed before it.
add_subdirectory(protos)
if(CMAKE_UNITY_BUILD AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  synod_precompile(optimized cmake/precompiled.h)
endif()
add_subdirectory(common)
add_subdirectory(services)
add_subdirectory(balancer)
add_subdirectory(deploy)
add_subdirectory(examples/shop)
if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()
