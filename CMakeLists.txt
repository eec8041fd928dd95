cmake_minimum_required(VERSION 3.25...3.31)
include(cmake/SelectCompiler.cmake)
project(synod VERSION 2.0.0 LANGUAGES CXX)

option(BUILD_TESTING "Build the tests, the simulator and the benchmarks" ON)
option(SYNOD_WERROR "Treat compiler warnings as errors" OFF)

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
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
if(BUILD_TESTING)
  enable_testing()
  add_subdirectory(tests)
endif()
