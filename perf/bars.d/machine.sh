# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Between processes of one machine, over shared memory.

# Round trip of SIZE over the floor's, at a percentile.
lat_to_floor()
{
	local json
	json=$(run_weft lat --size "$1")
	ratio "$(jq ".round_trip_ns.$2" <<<"$json")" "$(jq ".floor_round_trip_ns.$2" <<<"$json")"
}

# best TEST FIELD max|min PEER-ARGUMENT...: the best of Open MPI, MPICH and UCX.
best()
{
	local test=$1 field=$2 how=$3 peer
	shift 3
	for peer in openmpi mpich ucx; do
		run_peer "$peer" -t "$test" "$@" | jq "$field"
	done | jq -s "$how"
}

lat_to_peers()
{
	ratio "$(run_weft lat --size "$1" | jq .round_trip_ns.p50)" "$(best lat .round_trip_ns.p50 min -s "$1")"
}

rate_to_peers()
{
	ratio "$(run_weft rate --size 64 --window "$1" | jq .per_second)" "$(best rate .per_second max -s 64 -w 64)"
}

loan_to_small()
{
	ratio "$(run_weft loan --size "$1" | jq .round_trip_ns.p50)" "$(run_weft lat --size 64 | jq .round_trip_ns.p50)"
}

bw_to_peers()
{
	ratio "$(run_weft bw --size 1048576 | jq .bytes_per_second)" \
		"$(for peer in "$@"; do run_peer "$peer" -t bw -s 1048576 -w 4 | jq .bytes_per_second; done | jq -s max)"
}

bw_to_floor()
{
	ratio "$(run_weft bw --size 1048576 | jq .bytes_per_second)" "$("$build/perf/floor-probe" --quick --json |
		jq '[.. | objects | select(.name? // .test? // "" | startswith("hand over")) | select((.bytes // .size_bytes) == 1048576) | .bytes_per_second] | max')"
}

rpc_to_lat()
{
	ratio "$(run_weft rpc --size 32 | jq .round_trip_ns.p50)" "$(run_weft lat --size 32 | jq .round_trip_ns.p50)"
}

# UCX by tagged and by active messages.
rpc_rate_to_peers()
{
	ratio "$(run_weft rpc --size 32 --window 32 | jq .per_second)" "$({
		best rpc .per_second max -s 32 -w 32
		run_peer ucx -v am -t rpc -s 32 -w 32 | jq .per_second
	} | jq -s max)"
}

one_core()
{
	local json
	json=$(run_weft lat --size 64 --cores 0,0)
	ratio "$(jq .round_trip_ns.p50 <<<"$json")" "$(jq .floor_round_trip_ns.p50 <<<"$json")"
}

# 1 when a thousand kills leave nothing behind; nothing if the test isn't built.
kills()
{
	[ -x "$build/tests/fabric/node/kill_ut" ] || return
	WEFT_TEST_KILLS=1000 timeout 300 "$build/tests/fabric/node/kill_ut" >/dev/null 2>&1 && echo 1 || echo 0
}

bar 1 '32 B round trip, p50, times the floor' at-most 1.3 lat_to_floor 32 p50
bar 1 '64 B round trip, p50, times the floor' at-most 1.3 lat_to_floor 64 p50
bar 1 '32 B round trip, p50, times the best MPI or UCX' at-most 1 lat_to_peers 32
bar 1 '64 B round trip, p50, times the best MPI or UCX' at-most 1 lat_to_peers 64
bar 2 '64 B round trip, p99, times the floor' at-most 1.5 lat_to_floor 64 p99
bar 2 '64 B round trip, p99.9, times the floor' at-most 1.5 lat_to_floor 64 p99_9
bar 3 '64 B one way, each on its own, times the best peer' at-least 2 rate_to_peers 1
bar 3 '64 B one way, bursts of 32, times the best peer' at-least 4 rate_to_peers 32
bar 4 'handing over 4 KiB, times a 64 B round trip' at-most 1.5 loan_to_small 4096
bar 4 'handing over 1 MiB, times a 64 B round trip' at-most 1.5 loan_to_small 1048576
bar 4 'handing over 64 MiB, times a 64 B round trip' at-most 1.5 loan_to_small 67108864
bar 5 '1 MiB throughput, times the best MPI' at-least 1.5 bw_to_peers openmpi mpich
bar 5 '1 MiB throughput, times UCX' at-least 1.2 bw_to_peers ucx
bar 5 '1 MiB throughput, times the floor' at-least 0.8 bw_to_floor
bar 6 '32 B request and reply, p50, times a message' at-most 1.5 rpc_to_lat
bar 6 '32 B requests, 32 in flight, times the best peer' at-least 2 rpc_rate_to_peers
bar 7 'lending 64 KiB to each further reader, ns' at-most 60 figure .further_reader_lend_ns fanout
bar 7 'lending it and taking it back, ns' at-most 60 figure '(.further_reader_lend_ns + .further_reader_home_ns)' fanout
seconds=10 states=any bar 8 'idle for 10 s, percent of a core, the busier side' at-most 0.1 \
	figure '([.idle_client_percent, .idle_server_percent] | max)' wake
states=any bar 8 'waking up, p50, times a bare eventfd' at-most 1.3 quotient .wake_up_ns.p50 .eventfd_wake_up_ns.p50 wake
bar 9 '64 B round trip beside 127 idle links, times alone' at-most 1.15 quotient .beside_idle_ns.p50 .alone_ns.p50 idle
states=any bar 9 'memory of an idle link, both ways, bytes' at-most 24576 figure .idle_link_bytes idle
bar 10 'both ends on one core, p50, times sched_yield' at-most 2 one_core
bar 10 'four pairs on two cores, least of a fair share' at-least 0.5 figure .least_share pairs
rounds=1 states=any bar 11 '1,000 kills leave nothing behind (1: so)' at-least 1 kills
seconds=20 rounds=1 states=any bar 11 'told of a death, p99, ms, arenas of 256 MiB' at-most 10 figure '.told_ns.p99 / 1000000' death
states=any bar 12 'opening a node, p50, ms' at-most 20 figure '.node_open_ns.p50 / 1000000' open
states=any bar 12 'first message to a new peer, p50, ms' at-most 2 figure '.first_message_ns.p50 / 1000000' open
bar 13 '64 B beside 1 MiB loans, p99, times alone' at-most 3 quotient .beside_loans_ns.p99 .alone_ns.p99 mix
bar 13 '64 B beside 1 MiB copies, p99, times alone' at-most 3 quotient .beside_copies_ns.p99 .alone_ns.p99 mix
