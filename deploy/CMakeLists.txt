# Rules for `cmake --install`. docs/operating/install.md lists the result. Nothing is installed in
# /etc, so that a second installation cannot overwrite the configuration of a running cluster.
include(GNUInstallDirs)

set(programs synod-node synod-balancer synodctl synod-bench)
add_custom_target(programs DEPENDS ${programs})
install(TARGETS ${programs})
if(CMAKE_INSTALL_RPATH)
  # If CMake changed the search path for libraries during the installation, it would end the one in
  # the build directory with an empty entry, which makes the loader search the working directory.
  set_target_properties(${programs} PROPERTIES BUILD_WITH_INSTALL_RPATH ON
    INSTALL_RPATH "${CMAKE_INSTALL_RPATH};${CMAKE_BUILD_RPATH}" INSTALL_RPATH_USE_LINK_PATH ON)
  install(CODE "
    set(bin_dir [[${CMAKE_INSTALL_BINDIR}]])
    cmake_path(ABSOLUTE_PATH bin_dir BASE_DIRECTORY \${CMAKE_INSTALL_PREFIX}/)
    foreach(program ${programs})
      file(RPATH_CHANGE FILE \$ENV{DESTDIR}\${bin_dir}/\${program}
        OLD_RPATH [[${CMAKE_INSTALL_RPATH}:${CMAKE_BUILD_RPATH}]] NEW_RPATH [[${CMAKE_INSTALL_RPATH}]])
    endforeach()")
endif()
install(DIRECTORY config/ DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
install(DIRECTORY monitoring DESTINATION ${CMAKE_INSTALL_DATADIR}/synod PATTERN README.md EXCLUDE)
install(DIRECTORY ../protos DESTINATION ${CMAKE_INSTALL_DATADIR}/synod)
install(FILES ../cmake/SynodConfig.cmake DESTINATION ${CMAKE_INSTALL_DATADIR}/synod/cmake)
install(DIRECTORY ../docs DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(FILES ../CHANGELOG.md ../LICENSE ../README.md ../SECURITY.md TYPE DOC)
install(FILES systemd/sysusers.conf DESTINATION lib/sysusers.d RENAME synod.conf)
install(FILES systemd/tmpfiles.conf DESTINATION lib/tmpfiles.d RENAME synod.conf)

# The remaining files are generated during the installation, when --prefix is known.
install(CODE "
  set(program_dir [[${CMAKE_RUNTIME_OUTPUT_DIRECTORY}]])
  set(bin_dir [[${CMAKE_INSTALL_BINDIR}]])
  set(data_dir [[${CMAKE_INSTALL_DATAROOTDIR}]])")
install(SCRIPT ${CMAKE_SOURCE_DIR}/cmake/InstallGenerated.cmake)
