# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Over kernel sockets, beside what others do with them: sockperf's ping-pong that looks without sleeping, as weft does, and
# a stream of TCP by iperf3. All have the client on core 0 and the server on core 1.

# Round trip in ns at p50.
sockperf_round_trip()
(
	beside taskset -c 1 sockperf server -i "$far_ip" -p 7001 --nonblocked >/dev/null 2>&1
	sleep 0.3 # until it listens
	on near timeout 60 taskset -c 0 sockperf ping-pong -i "$far_ip" -p 7001 -m "$1" -t "$(round_up "$seconds")" \
		--full-rtt --nonblocked 2>&1 | awk '/percentile 50.000/ { print $NF * 1000 }'
)

# Bytes a second that arrived.
iperf3_throughput()
(
	beside taskset -c 1 iperf3 --server --port 7002 >/dev/null 2>&1
	sleep 0.3
	on near timeout 60 taskset -c 0 iperf3 --client "$far_ip" --port 7002 --time "$(round_up "$seconds")" --json |
		jq '.end.sum_received.bits_per_second / 8'
)

# Both take whole seconds.
round_up()
{
	awk "BEGIN { print int($1) + ($1 > int($1)) }"
}

udp_lat_to_sockperf()
{
	ratio "$(between "udp:$far_ip:7000" lat --size "$1" | jq .round_trip_ns.p50)" "$(sockperf_round_trip "$1")"
}

udp_bw_to_iperf3()
{
	ratio "$(between "udp:$far_ip:7000" bw --size 1048576 | jq .bytes_per_second)" "$(iperf3_throughput)"
}

lossy_udp_mix()
{
	WEFT_FAULT=seed=1,drop=0.001 between "fault+udp:$far_ip:7000" mix
}

# What losses add for the small ones beside bulk.
lossy_to_lossless()
{
	ratio "$(lossy_udp_mix | jq .beside_copies_ns.p99)" "$(between "udp:$far_ip:7000" mix | jq .beside_copies_ns.p99)"
}

bar n4 '64 B round trip over udp, p50, times sockperf' at-most 1.15 udp_lat_to_sockperf 64
bar n4 '1 MiB over udp, bytes a second, times iperf3 TCP' at-least 0.8 udp_bw_to_iperf3
bar n7 '64 B beside 1 MiB over udp, p99, times alone' at-most 3 small_beside_bulk between "udp:$far_ip:7000" mix
bar n7 'the same with 0.1 % loss' at-most 3 small_beside_bulk lossy_udp_mix
bar n7 'beside bulk with that loss, times without' at-most 1.25 lossy_to_lossless
