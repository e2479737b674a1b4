# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Processes without a network of their own, through those of two machines that have one: each machine is a directory where
# its processes meet, and has one core for its member and its leaves.
members_scratch=$(mktemp -d) dpdk_scratch=$(mktemp -d)
memif="socket=$dpdk_scratch/memif,socket-abstract=no"

# member HOST CORE ADDRESS: in the background of this subshell.
member()
{
	: >"$members_scratch/$1.said"
	WEFT_RUNTIME_DIR=$members_scratch/$1 WEFT_SECURITY=none timeout 120 taskset -c "$2" "$weft" share "$3" \
		2>"$members_scratch/$1.said" &
	until grep -q 'is shared' "$members_scratch/$1.said"; do
		kill -0 $! 2>/dev/null || return 1
		sleep 0.05
	done
}

# leaf HOST COMMAND...
leaf()
{
	local host=$1
	shift
	WEFT_RUNTIME_DIR=$members_scratch/$host WEFT_SECURITY=none WEFT_FAULT=$faults timeout 120 "$@"
}

# through_members ADDRESS-NEAR ADDRESS-FAR TEST ARGUMENT...: one test of weft as JSON, from leaf to leaf. WEFT_DPDK_DEVICE of
# each member is in near_device and far_device, where they have one; faults is what the leaves make, if any.
faults=
through_members()
(
	trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
	WEFT_DPDK_DEVICE=$near_device member near 0 "$1" && WEFT_DPDK_DEVICE=$far_device member far 1 "$2" || exit 1
	to=${faults:+fault+}member:${2#*:}
	shift 2
	: >"$members_scratch/server"
	leaf far "$weft" perf --listen "${faults:+fault+}member:" --cores 0,1 "$@" 2>"$members_scratch/server" &
	until grep -q 'listens on' "$members_scratch/server"; do sleep 0.05; done
	leaf near "$weft" perf --json --duration "$seconds" --to "$to" --cores 0,1 "$@"
)

# What the way through both members adds to a round trip, in turns of the scheduler.
members_to_yields()
{
	local through direct yields
	rm -f "$dpdk_scratch/memif"
	near_device="net_memif0,role=server,$memif" far_device="net_memif0,role=client,$memif"
	through=$(through_members "${dpdk_at[@]}" lat --size 64 | jq .round_trip_ns.p50)
	rm -f "$dpdk_scratch/memif"
	direct=$(over_devices "$near_device" "$far_device" lat --size 64 | jq .round_trip_ns.p50)
	yields=$("$build/perf/floor-probe" --json | jq '.rows[] | select(.test == "sched_yield, one core").ns.p50')
	[ -n "$through" ] && [ -n "$direct" ] && ratio "$through - $direct" "$yields"
}

mix_through_members()
{
	rm -f "$dpdk_scratch/memif"
	near_device="net_memif0,role=server,$memif" far_device="net_memif0,role=client,$memif"
	through_members "${dpdk_at[@]}" mix
}

lossy_mix_through_members()
{
	faults=seed=1,drop=0.001 mix_through_members
}

# Sixteen leaves of one member: what one that floods and one that stands still leave to the others. All take turns in one thread,
# as if each had a core.
crowd()
{
	"$build/perf/crowd" "$seconds" | jq "$1"
}

bar n7 '64 B beside 1 MiB through two members, p99' at-most 3 small_beside_bulk mix_through_members
bar n7 'the same with 0.1 % loss' at-most 3 small_beside_bulk lossy_mix_through_members
bar n11 '64 B through two members more than direct, in sched_yields' at-most 8 members_to_yields
bar n12 'a core each (modelled): 1 floods, 1 stands; least of 14' at-least 0.8 crowd .least_share
bar n12 'a core each (modelled): their p99 beside what it was' at-most 2 crowd .p99_times
rm -rf "$members_scratch" "$dpdk_scratch"
