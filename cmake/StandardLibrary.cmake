# Selects the standard library of GCC 16, for Clang too. It is newer than Debian's, so the programs
# load it from the compiler's directory, and an installation gets a copy.

# conda-forge configures the library for an old glibc. Without this macro, condition variables would
# wait on the wall clock, and all timers would stall if that clock were set back.
add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)

if(CMAKE_CROSSCOMPILING) # The toolchain file selects the library.
  return()
elseif(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set(gcc ${CMAKE_CXX_COMPILER})
else()
  find_program(gcc g++ NO_CACHE REQUIRED)
endif()

function(synod_ask_gcc option result)
  execute_process(COMMAND ${gcc} ${option} OUTPUT_VARIABLE ${result}
    OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  return(PROPAGATE ${result})
endfunction()

synod_ask_gcc(-dumpfullversion gcc_version)
if(gcc_version VERSION_LESS 16)
  message(FATAL_ERROR "Synod needs GCC 16 or later, but ${gcc} is version ${gcc_version}. Run "
    "deploy/packages.sh build, delete ${CMAKE_BINARY_DIR}, and build with deploy/build.sh.")
endif()

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  synod_ask_gcc(-print-libgcc-file-name libgcc)
  file(REAL_PATH ${libgcc} libgcc)
  cmake_path(GET libgcc PARENT_PATH gcc_directory)
  add_compile_options(--gcc-install-dir=${gcc_directory})
  add_link_options(--gcc-install-dir=${gcc_directory})
endif()

synod_ask_gcc(-print-file-name=libstdc++.so.6 libstdcxx)
file(REAL_PATH ${libstdcxx} libstdcxx)
cmake_path(GET libstdcxx PARENT_PATH CMAKE_BUILD_RPATH)
set(CMAKE_INSTALL_RPATH $ORIGIN/../lib/synod)
install(FILES ${libstdcxx} DESTINATION lib/synod RENAME libstdc++.so.6)
