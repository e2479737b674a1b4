# SPDX-License-Identifier: Apache-2.0
weft_unit_test(protocol_ut fabric SOURCES protocol_net.c protocol_world.c LABELS sequential)
target_include_directories(protocol_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
weft_unit_test(session_ut fabric LABELS threaded)
target_include_directories(session_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
weft_unit_test(index_ut fabric LABELS sequential)
target_include_directories(index_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
weft_unit_test(peer_ut fabric SOURCES protocol_net.c protocol_world.c LABELS sequential)
target_include_directories(peer_ut PRIVATE "${PROJECT_SOURCE_DIR}/fabric")
