# Runs the commands in the operator's guide, one test per page (docs/internals/testing.md).
file(GLOB pages CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/docs/operating/*.md)
list(FILTER pages EXCLUDE REGEX "/install\\.md$")  # Needs real machines; see tests/package.
list(FILTER pages EXCLUDE REGEX "/kubeadm\\.md$")  # See tests/kubernetes/kubeadm.sh.
foreach(page IN LISTS pages)
  get_filename_component(name ${page} NAME_WE)
  string(MAKE_C_IDENTIFIER guide_${name} name)
  string(TOLOWER ${name} name)
  synod_command_test(${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.py --programs=${CMAKE_BINARY_DIR}/bin ${page}
    BUILD programs LABELS e2e guide full LOAD light)
endforeach()

# synod_example_test(NAME PAGE LABEL [run.py argument ...])
# Runs the commands in PAGE in a copy of the repository.
function(synod_example_test name page label)
  synod_command_test(example_${name}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run.py --programs=${CMAKE_BINARY_DIR}/bin --checkout ${ARGN}
            ${CMAKE_SOURCE_DIR}/${page}
    BUILD programs LABELS ${label} examples full TIMEOUT 900 LOAD light)
endfunction()

synod_example_test(tour docs/introduction/tour.md e2e)
synod_example_test(writing_clients docs/introduction/clients.md e2e)
synod_example_test(policies docs/balancer/policies.md e2e)
synod_example_test(shared_settings docs/balancer/shared-settings.md e2e)
synod_example_test(python examples/python/README.md e2e)
synod_example_test(generic examples/generic/README.md e2e)
synod_example_test(chat examples/chat/README.md e2e)
synod_example_test(cpp examples/cpp/README.md release)
# The go_clients fixture builds grpcurl if Go is recent enough. It also downloads and compiles the
# modules of the Go examples, so all go.mod files must list the same versions.
foreach(name go grpcurl shop)
  synod_example_test(${name} examples/${name}/README.md clients
    --needs=${CMAKE_SOURCE_DIR}/build/clients/go/grpcurl)
  set_tests_properties(example_${name} PROPERTIES FIXTURES_REQUIRED go_clients)
endforeach()
synod_example_test(readme README.md clients --needs=${CMAKE_SOURCE_DIR}/build/clients/go/grpcurl)
set_tests_properties(example_readme PROPERTIES FIXTURES_REQUIRED go_clients)
add_dependencies(example_shop shop)

synod_command_test(guide_page_test COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py
  LABELS integration)
