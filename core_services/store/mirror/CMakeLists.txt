# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE children.c feed.c mirror.c parent.c presence.c search.c)
