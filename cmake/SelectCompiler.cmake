# Prefers Clang 22, which builds Synod much faster than GCC. To use another compiler, set the
# environment variable CXX before the first build. Must be included before project().
if(NOT CMAKE_CXX_COMPILER AND NOT CMAKE_TOOLCHAIN_FILE AND "$ENV{CXX}" STREQUAL "")
  find_program(clang clang++-22 NO_CACHE)
  if(clang)
    set(CMAKE_CXX_COMPILER ${clang} CACHE FILEPATH "C++ compiler")
  endif()
endif()
