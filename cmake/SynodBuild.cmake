# Compiler settings, and the functions synod_library and synod_binary.

set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)

set(SYNOD_SANITIZER "" CACHE STRING
  "address (with undefined), thread, or fuzzer (address, and what libFuzzer needs); empty for none")
if(SYNOD_SANITIZER STREQUAL "address")
  add_compile_options(-fsanitize=address,undefined -fno-omit-frame-pointer -fno-sanitize-recover=all)
  add_link_options(-fsanitize=address,undefined)
elseif(SYNOD_SANITIZER STREQUAL "fuzzer")
  add_compile_options(-fsanitize=address,undefined,fuzzer-no-link -fno-omit-frame-pointer
    -fno-sanitize-recover=all)
  add_link_options(-fsanitize=address,undefined)
elseif(SYNOD_SANITIZER STREQUAL "thread")
  add_compile_options(-fsanitize=thread -fno-omit-frame-pointer)
  add_link_options(-fsanitize=thread)
elseif(SYNOD_SANITIZER)
  message(FATAL_ERROR "SYNOD_SANITIZER is '${SYNOD_SANITIZER}'; allowed: address, thread, fuzzer, or empty")
endif()

find_program(CCACHE_PROGRAM ccache)
if(CCACHE_PROGRAM AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  # ccache does not cache files that use a precompiled header without this setting.
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_SLOPPINESS=pch_defines,time_macros ${CCACHE_PROGRAM})
endif()

# Warnings are for our code, not for what protoc generates.
set(SYNOD_WARNINGS -Wall -Wextra -Wpedantic -Wshadow -Wnon-virtual-dtor -Woverloaded-virtual
    -Wimplicit-fallthrough)
if(SYNOD_WERROR)
  list(APPEND SYNOD_WARNINGS -Werror)
endif()

# A unity build (CMAKE_UNITY_BUILD, set by the release preset) compiles each target as a single
# translation unit, so names in anonymous namespaces must be unique within a target.
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)

# For the targets on the request path. GCC limits how much inlining may grow a large translation
# unit, so in a unity build it would stop inlining even string moves and comparisons.
function(synod_inline_more target)
  target_compile_options(${target} PRIVATE $<$<CXX_COMPILER_ID:GNU>:--param=inline-unit-growth=100>)
endfunction()

# synod_library(NAME SOURCES a.cc ... [DEPS ...] [PRIVATE_DEPS ...])
# Target synod_NAME, alias synod::NAME. DEPS are what its headers expose. Without sources it is
# an INTERFACE library.
function(synod_library name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPS;PRIVATE_DEPS" ${ARGN})
  if(ARG_SOURCES)
    add_library(synod_${name} STATIC ${ARG_SOURCES})
    target_compile_options(synod_${name} PRIVATE ${SYNOD_WARNINGS})
    target_include_directories(synod_${name} PUBLIC ${CMAKE_SOURCE_DIR})
    target_link_libraries(synod_${name} PUBLIC ${ARG_DEPS} PRIVATE ${ARG_PRIVATE_DEPS})
  else()
    add_library(synod_${name} INTERFACE)
    target_include_directories(synod_${name} INTERFACE ${CMAKE_SOURCE_DIR})
    target_link_libraries(synod_${name} INTERFACE ${ARG_DEPS})
  endif()
  add_library(synod::${name} ALIAS synod_${name})
endfunction()

# synod_binary(NAME SOURCES main.cc ... [DEPS ...]): a program in bin/.
function(synod_binary name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPS" ${ARGN})
  add_executable(${name} ${ARG_SOURCES})
  target_compile_options(${name} PRIVATE ${SYNOD_WARNINGS})
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${name} PRIVATE ${ARG_DEPS})
endfunction()
