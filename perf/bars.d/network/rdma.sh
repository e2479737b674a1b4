# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# The drivers verbs and ud, between the two RDMA devices of a guest: one is booted for each round.

# in_guest WHAT: a figure of perf/rdma, which takes whole seconds. Whether it holds is judged here.
in_guest()
{
	perf/rdma --figures --rounds 1 --seconds "$(jq -n "$seconds | ceil")" --only "$1" "$build" || true
}

states=any bar n5 '64 B back and forth over verbs, times ib_send_lat' at-least 0.8 in_guest small
states=any bar n5 '1 MiB messages over verbs, times ib_read_bw' at-least 0.9 in_guest large
states=any bar n7 '64 B beside 1 MiB over verbs, p99, times alone' at-most 3 in_guest mix_verbs
states=any bar n7 '64 B beside 1 MiB over ud, p99, times alone' at-most 3 in_guest mix_ud
states=any bar n7 'the same with 0.1 % loss' at-most 3 in_guest mix_loss
rounds=1 states=any bar n9 'verbs breaks, until udp goes on, longest of 100, ms' at-most 50 in_guest gap
rounds=1 states=any bar n9 "verbs' link goes down, longest of 100, ms" at-most 50 in_guest unplugged
