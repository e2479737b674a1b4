# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE name.c pick.c record.c registry.c service.c)
