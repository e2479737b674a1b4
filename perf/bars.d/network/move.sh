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
