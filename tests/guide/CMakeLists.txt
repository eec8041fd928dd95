# Runs the commands in the operator's guide, one test per page (docs/testing.md).
file(GLOB pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/operating/*.md)
list(FILTER pages EXCLUDE REGEX "/install\\.md$")  # Needs real machines; see tests/package.
foreach(page IN LISTS pages)
  get_filename_component(name ${page} NAME_WE)
  string(MAKE_C_IDENTIFIER guide_${name} name)
  string(TOLOWER ${name} name)
  synod_command_test(${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.py --programs=${CMAKE_BINARY_DIR}/bin ${page}
    BUILD synod-node synod-balancer synodctl synod-bench LABELS e2e guide TIMEOUT 300)
endforeach()

synod_command_test(guide_page_test COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py)
