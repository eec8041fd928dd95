# Programs for operators. Nothing here is linked into a server.
add_subdirectory(archive)
add_subdirectory(conversion)
add_subdirectory(undo)
add_subdirectory(ctl)
add_subdirectory(bench)
