# The web console. Browsers run these files as they are, so there is no JavaScript build step.
set(files
  backends.js balancers.js charts.js controls.js dom.js format.js icon.svg index.html main.js
  model.js
  overview.js page.css panels.css runbooks.html runbooks.js shards.js time_chart.js topology.js
  ../../docs/operating/runbooks.md
  data/api.js data/bytes.js data/data.css data/diff.js data/growth.js data/index.html data/keys.js
  data/leases.js data/load.js data/main.js data/pager.js data/place.js data/protobuf.js
  data/treemap.js data/versions.js data/widgets.js)
set(source ${CMAKE_CURRENT_BINARY_DIR}/files.cc)
add_custom_command(OUTPUT ${source}
  COMMAND ${CMAKE_COMMAND} "-DFILES=${files}" -DOUTPUT=${source} -P embed.cmake
  WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
  DEPENDS embed.cmake ${files}
  VERBATIM)
synod_library(console SOURCES ${source} DEPS absl::span absl::strings)
