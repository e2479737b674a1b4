# SPDX-License-Identifier: Apache-2.0
# Wireshark of distributions looks for plugins below /usr only, so it is told where this is: docs/internals/wire.md.
install(FILES weft.lua DESTINATION "${CMAKE_INSTALL_DATADIR}/weft/wireshark")
install(DIRECTORY weft DESTINATION "${CMAKE_INSTALL_DATADIR}/weft/wireshark" FILES_MATCHING PATTERN "*.lua")
