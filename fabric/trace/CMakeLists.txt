# SPDX-License-Identifier: Apache-2.0
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
target_sources(weft_fabric PRIVATE ${sources})
