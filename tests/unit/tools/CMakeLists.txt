add_subdirectory(archive)
add_subdirectory(undo)
add_subdirectory(ctl)
add_subdirectory(bench)
