# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Over DPDK's devices, beside what the same devices do by themselves: a bare ping-pong of the same frames, and packets that
# dpdk-testpmd sends and counts. None of them ever sleeps. Both ends are in near: on shared memory (memif), or on a pair of interfaces of their own.
dpdk_scratch=$(mktemp -d)
memif="socket=$dpdk_scratch/memif,socket-abstract=no"
dpdk_at=(dpdk:10.9.0.1:7000 dpdk:10.9.0.2:7000)

# over_devices SERVER CLIENT TEST ARGUMENT...: one test of weft as JSON.
over_devices()
(
	devices=("$1" "$2")
	shift 2
	export WEFT_SECURITY=none
	: >"$dpdk_scratch/server"
	(WEFT_RUNTIME_DIR=$dpdk_scratch WEFT_DPDK_DEVICE=${devices[0]} \
		exec nsenter --net="/run/netns/$near" timeout 120 "$weft" perf --listen "${dpdk_at[0]}" \
		--cores 0,1 --spin "$@" 2>"$dpdk_scratch/server") &
	until grep -q 'listens on' "$dpdk_scratch/server"; do
		kill -0 $! 2>/dev/null || exit 1
		sleep 0.1
	done
	WEFT_DPDK_DEVICE=${devices[1]} WEFT_LISTEN=${dpdk_at[1]} on near timeout 120 "$weft" perf --json --duration "$seconds" \
		--to "${dpdk_at[0]}" --cores 0,1 --spin "$@"
	kill $! 2>/dev/null
	wait
)

dpdk_lat_to_bare()
{
	rm -f "$dpdk_scratch/memif"
	ratio "$(over_devices "$1" "$2" lat --size 64 | jq .round_trip_ns.p50)" \
		"$(on near timeout 60 "$peers/ethdev" -t lat -s 64 -d "$seconds" -c 0,1 -v "$1;$2" 2>/dev/null | jq .round_trip_ns.p50)"
}

# One side of testpmd, which takes the core CORE and all of DPDK's memory that it needs.
testpmd()
{
	local core=$1 device=$2 memory=(--in-memory)
	shift 2
	(($(cat /sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages) >= 128)) || memory=(--no-huge --no-shconf)
	timeout -s INT "$(awk "BEGIN { print $seconds + 4 }")" dpdk-testpmd --lcores "0@$core,1@$core" --no-pci --no-telemetry \
		"${memory[@]}" -m 128 --file-prefix "weft-bars-$core" --vdev "$device" -- --no-mlockall --total-num-mbufs=8192 \
		--stats-period 1 --no-lsc-interrupt "$@" 2>/dev/null </dev/null
}

# Packets a second that arrive, in the best second.
testpmd_rate()
(
	rm -f "$dpdk_scratch/memif"
	testpmd 1 "$1" --forward-mode=rxonly >"$dpdk_scratch/received" &
	sleep 0.5
	testpmd 0 "$2" --forward-mode=txonly --txpkts=64 >/dev/null
	wait
	awk '/Rx-pps:/ && $2 > most { most = $2 } END { print most }' "$dpdk_scratch/received"
)

# testpmd hands 32 packets to its device at a time; 256 messages are 16.
dpdk_rate_to_testpmd()
{
	ratio "$(over_devices "$1" "$2" rate --size 64 --window 256 | jq .per_second)" "$(testpmd_rate "$1" "$2")"
}

lossy_over_devices()
{
	local dpdk_at=("${dpdk_at[@]/#/fault+}")
	WEFT_FAULT=seed=1,drop=0.001 over_devices "$@"
}

# af_packet names its socket's group by process number XOR interface index, and fails if that is taken: so indexes far apart.
ip -n "$near" link add dpdk0 index 1000 type veth peer name dpdk1 index 21000 2>/dev/null && for each in dpdk0 dpdk1; do
	ip -n "$near" link set "$each" up
done

bar n1 '64 B round trip over dpdk/memif, p50, times bare' at-most 1.3 \
	dpdk_lat_to_bare "net_memif0,role=server,$memif" "net_memif0,role=client,$memif"
bar n2 '64 B messages over dpdk/memif, times testpmd' at-least 1 \
	dpdk_rate_to_testpmd "net_memif0,role=server,$memif" "net_memif0,role=client,$memif"
bar n3 '64 B round trip over dpdk/af_packet, times bare' at-most 1.2 \
	dpdk_lat_to_bare net_af_packet0,iface=dpdk0 net_af_packet0,iface=dpdk1
bar n3 '64 B round trip over dpdk/af_xdp, times bare' at-most 1.2 \
	dpdk_lat_to_bare net_af_xdp0,iface=dpdk0 net_af_xdp0,iface=dpdk1
for pair in "memif net_memif0,role=server,$memif net_memif0,role=client,$memif" \
	'af_packet net_af_packet0,iface=dpdk0 net_af_packet0,iface=dpdk1' \
	'af_xdp net_af_xdp0,iface=dpdk0 net_af_xdp0,iface=dpdk1' \
	"vhost net_vhost0,iface=$dpdk_scratch/vhost net_virtio_user0,path=$dpdk_scratch/vhost,queue_size=1024"; do
	read -r kind server client <<<"$pair"
	bar n7 "64 B beside 1 MiB over dpdk/$kind, p99, times alone" at-most 3 \
		small_beside_bulk over_devices "$server" "$client" mix
	bar n7 'the same with 0.1 % loss' at-most 3 small_beside_bulk lossy_over_devices "$server" "$client" mix
done
rm -rf "$dpdk_scratch"
