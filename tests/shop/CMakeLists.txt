synod_command_test(shop_test
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/shop_test.py ${CMAKE_BINARY_DIR}
  BUILD synod-node synod-balancer synodctl shop LABELS e2e examples)
