# SPDX-License-Identifier: Apache-2.0
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.c)
if(sources MATCHES "/membership.c" AND sources MATCHES "/broadcast.c" AND sources MATCHES "/router.c")
  target_sources(weft_fabric PRIVATE ${sources})
endif()
