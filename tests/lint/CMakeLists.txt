synod_test(lint_test
  SOURCES
    document_names_test.cc
    include_cycles.cc
    include_cycles_test.cc
    include_direction.cc
    include_direction_test.cc
    source_tree.cc
    wall_clock.cc
    wall_clock_test.cc)

synod_command_test(format COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/format.sh
  LABELS lint)

synod_command_test(links COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/links.py LABELS lint)

set(lint_new_files ${CMAKE_CURRENT_SOURCE_DIR}/new_files.py --build=${CMAKE_BINARY_DIR})
synod_command_test(lint_new_scripts COMMAND ${lint_new_files} shellcheck ruff mypy go-vet eslint
  LABELS lint TIMEOUT 900)
# clang-tidy reads the precompiled headers, which only Clang's builds can share with it.
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  # It starts first, and uses the CPU time that the other tests leave while they wait.
  synod_command_test(lint_new_cpp COMMAND nice -n 19 ${lint_new_files} clang-tidy
    BUILD programs shop synod_pch_test LABELS lint TIMEOUT 3000 LOAD light PROPERTIES COST 1000)
endif()

# Like the tests of third-party clients, this test downloads packages from PyPI.
synod_command_test(site COMMAND ${CMAKE_SOURCE_DIR}/deploy/site/build.sh
  LABELS clients TIMEOUT 600)

if(TARGET synod_pch_optimized)
  synod_command_test(gcc
    COMMAND nice -n 19 ${CMAKE_CURRENT_SOURCE_DIR}/gcc.sh ${CMAKE_BINARY_DIR}
      -Wall -Wextra -Wshadow -Wno-cpp
    BUILD programs LABELS lint TIMEOUT 3000 LOAD light PROPERTIES COST 999)
endif()
