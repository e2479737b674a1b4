# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# The best way to a peer breaks in mid stream, and the link goes on by another: beyond the time in which the break is noticed.
rounds=1 states=any bar n9 'shm breaks, until udp goes on, longest of 100, ms' at-most 50 \
	figure '.gap_ns.max / 1000000' move --count 100

# The same from a card of DPDK's, on shared memory (memif), which receives nothing any more, and says so.
dpdk_gap()
(
	scratch=$(mktemp -d)
	trap 'rm -rf "$scratch"' EXIT
	memif="socket=$scratch/memif,socket-abstract=no"
	export WEFT_SECURITY=none
	WEFT_DPDK_DEVICE="net_memif0,role=server,$memif" on near timeout 300 "$weft" perf move --count 100 --cores none \
		--listen udp:127.0.0.1:7000,dpdk:10.9.0.1:7000 2>"$scratch/server" &
	until grep -q 'listens on' "$scratch/server"; do
		kill -0 $! 2>/dev/null || exit 1
		sleep 0.1
	done
	WEFT_DPDK_DEVICE="net_memif0,role=client,$memif" WEFT_LISTEN=fault+dpdk:10.9.0.2:7000 WEFT_RUNTIME_DIR=$scratch \
		on near timeout 300 "$weft" perf move --count 100 --json --cores none \
		--to fault+dpdk:10.9.0.1:7000+udp:127.0.0.1:7000 |
		jq '.gap_ns.max / 1000000'
	wait
)
rounds=1 states=any bar n9 'dpdk dies, until udp goes on, longest of 100, ms' at-most 50 dpdk_gap

# count_bytes INTERFACE: that have come there to $server, into $bytes. It starts no process, which would take a core from the two.
count_bytes()
{
	[[ $(<"/proc/$server/net/dev") =~ $1:\ *([0-9]+) ]] && bytes=${BASH_REMATCH[1]}
} 2>/dev/null

# streams_by INTERFACE: until more than greetings has come there since it had $bytes; fails if $client ends first.
streams_by()
{
	local enough=$((bytes + 30000))
	while kill -0 "$client" 2>/dev/null && count_bytes "$1"; do
		((bytes < enough)) || return 0
		sleep 0.05
	done
	return 1
}

# The same from a device that really dies: af_packet on a pair of interfaces of its own, whose far end is switched off whenever
# the stream runs there, and on again when it has left.
line_gap()
(
	scratch=$(mktemp -d)
	trap 'kill $(jobs -p) 2>/dev/null; wait; ip -n "$near" link delete line; rm -rf "$scratch"' EXIT
	# Where both ends have the same index, Linux takes up to a second to say that the carrier is gone.
	ip link add line netns "$near" index 100 up type veth peer name line netns "$far" index 101 || exit
	ip -n "$far" link set line up
	export WEFT_SECURITY=none WEFT_DPDK_DEVICE=net_af_packet0,iface=line
	nsenter --net="/run/netns/$far" timeout 300 "$weft" perf move --count 100 --cores none \
		--listen "udp:$far_ip:7000,dpdk:10.9.0.1:7000" 2>"$scratch/server" &
	server=$!
	until grep -qs 'listens on' "$scratch/server"; do
		kill -0 $server 2>/dev/null || exit 1
		sleep 0.1
	done
	WEFT_LISTEN=dpdk:10.9.0.2:7000 nsenter --net="/run/netns/$near" timeout 300 "$weft" perf move --count 100 --json \
		--cores none --to "dpdk:10.9.0.1:7000+udp:$far_ip:7000" >"$scratch/json" &
	client=$!
	while count_bytes line && streams_by line; do
		count_bytes eth0
		ip -n "$far" link set line down
		streams_by eth0
		ip -n "$far" link set line up
	done
	wait $client && jq '.gap_ns.max / 1000000' "$scratch/json"
)
rounds=1 states=any bar n9 "dpdk's line goes down, longest of 100, ms" at-most 50 line_gap
