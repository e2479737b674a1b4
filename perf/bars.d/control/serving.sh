# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Three members without disks, over shared memory, all on two cores with their client. They have their defaults; the client yields.

# in_memory KEYS FIELD TEST ARGUMENT...
in_memory()
{
	members 3 && "$bench" put --keys "$1" --count "$1" --window 256 >/dev/null && of "${@:2}" --keys "$1" --yield
}

# What a large store costs, apart from the cache that reading all of it overflows.
few_of_many()
{
	members 3 && "$bench" put --keys 100000 --count 100000 --window 256 >/dev/null && of .latency_ns.p50 get --keys 1000
}

# on_disk MEMBERS KEYS FIELD TEST ARGUMENT...: with all defaults.
on_disk()
{
	members "$1" --data-dir "$work/{}" && "$bench" put --keys "$2" --count "$2" --window 256 >/dev/null && of "${@:3}" --keys "$2"
}

control_bar c2 'put in memory p50, us' at-most 40 in_memory 1000 '.latency_ns.p50 / 1000' put
control_bar c2 'puts/s in memory, 512 under way' at-least 300000 in_memory 1000 .per_second put --window 512
control_bar c3 'linearizable read p50, us' at-most 40 in_memory 1000 '.latency_ns.p50 / 1000' read
control_bar c3 'local read of 1000 keys p50, ns' at-most 200 in_memory 1000 .latency_ns.p50 get
control_bar c3 'the same in a store of 100,000' at-most 200 few_of_many
control_bar c3 'local read of 100,000 keys p50, ns' at-most 200 in_memory 100000 .latency_ns.p50 get
control_bar c6 '10,000 watchers see each change, durable: p99, ms' at-most 10 \
	on_disk 3 100000 '.latency_ns.p99 / 1e6' watch --clients 100 --window 100 --duration 5 m1 m2 m3
control_bar c9 'lookup of 1000 names p50, ns' at-most 200 in_memory 1000 .latency_ns.p50 lookup
control_bar c9 'registered to visible on 5 members, durable: p99, ms' at-most 5 \
	on_disk 5 1 '.latency_ns.p99 / 1e6' visible --block m1 m2 m3 m4 m5
