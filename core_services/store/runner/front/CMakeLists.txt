# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE access.c backup.c credentials.c door.c exclusive.c expiry.c feed.c front.c guest.c leases.c pages.c probe.c probes.c
               requests.c rival.c sessions.c tickets.c)
