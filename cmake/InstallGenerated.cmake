# Generates and installs the systemd units, the man pages and the shell completions. Runs during
# `cmake --install`. deploy/CMakeLists.txt sets program_dir, bin_dir and data_dir.

set(deploy_dir ${CMAKE_CURRENT_LIST_DIR}/../deploy)
# Not in the build directory, which a root installation should leave writable for its owner.
execute_process(COMMAND mktemp -d
  OUTPUT_VARIABLE scratch OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
set(prefix "${CMAKE_INSTALL_PREFIX}/")
cmake_path(ABSOLUTE_PATH bin_dir BASE_DIRECTORY ${prefix} NORMALIZE)
cmake_path(ABSOLUTE_PATH data_dir BASE_DIRECTORY ${prefix} NORMALIZE)

file(GLOB units ${deploy_dir}/systemd/*.service ${deploy_dir}/systemd/*.timer)
foreach(unit IN LISTS units)
  cmake_path(GET unit FILENAME name)
  file(READ ${unit} text)
  string(REPLACE "=/usr/bin/" "=${bin_dir}/" text "${text}")
  file(WRITE ${scratch}/${name} "${text}")
  file(INSTALL ${scratch}/${name} DESTINATION ${prefix}lib/systemd/system)
endforeach()

execute_process(COMMAND ${deploy_dir}/manual/generate.sh ${program_dir} ${scratch}/share
  COMMAND_ERROR_IS_FATAL ANY)
file(INSTALL ${scratch}/share/ DESTINATION ${data_dir} TYPE DIRECTORY)
file(REMOVE_RECURSE ${scratch})
