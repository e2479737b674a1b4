# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE apply.c disk.c election.c entry.c follower.c invariants.c leader.c log.c members.c message.c
               next.c open.c propose.c read.c replicate.c snapshot_receive.c snapshot_send.c status.c step.c timeout.c
               transfer.c)
