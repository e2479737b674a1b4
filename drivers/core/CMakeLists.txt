# SPDX-License-Identifier: Apache-2.0
target_sources(weft_drivers PRIVATE complete.c module.c net.c net_complete.c open.c put_off.c secure.c session.c table.c)
