# SPDX-License-Identifier: Apache-2.0
target_sources(weft_core_services PRIVATE accessors.c admin.c ca_guard.c chunks.c clones.c fork.c gather.c greeting.c invariants.c joining.c leading.c lease.c lease_file.c markers.c member.c metrics.c mirroring.c namesakes.c own_name.c opts.c peers.c pending.c
               post.c problems.c pump.c requests.c reserve.c reserve_policy.c restore.c review.c revision_gap.c roster.c seeds.c snapshots.c status.c superseded.c)
add_subdirectory(front)
