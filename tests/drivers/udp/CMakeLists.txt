# SPDX-License-Identifier: Apache-2.0
foreach(name udp_address_ut udp_mtu_ut udp_net_ut udp_rx_ut udp_shortcut_ut udp_silent_ut udp_tx_ut)
  weft_unit_test(${name} drivers)
  target_link_libraries(${name} PRIVATE weft_test_node)
endforeach()
target_link_options(udp_net_ut PRIVATE -Wl,--wrap=setsockopt)
target_link_options(udp_shortcut_ut PRIVATE -Wl,--wrap=send -Wl,--wrap=connect)
target_link_options(udp_tx_ut PRIVATE -Wl,--wrap=sendmmsg -Wl,--wrap=getsockopt)
target_include_directories(udp_shortcut_ut PRIVATE "${PROJECT_SOURCE_DIR}/drivers")
