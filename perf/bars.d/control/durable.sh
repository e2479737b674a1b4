# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Changes that are durable on three members, beside the bare disk and beside etcd, on one file system.

# durable FIELD ARGUMENT...
durable()
{
	members 3 --data-dir "$work/{}" && "$bench" put --duration 0.3 >/dev/null && of "$1" put --block "${@:2}"
}

# bare_disk [direct]: the middle p50 of three processes at once.
bare_disk()
{
	local i
	for i in 1 2 3; do of .latency_ns.p50 disk --size 192 "$work/bare$i" "$@" & done | sort -n | sed -n 2p
}

etcd_leader()
{
	local i
	for i in 1 2 3; do
		ETCDCTL_API=3 etcdctl --endpoints "127.0.0.1:2379$i" endpoint status | grep -q 'B, true,' && echo "2379$i" && return
	done
}

# with_etcd FIELD ARGUMENT...: with its defaults, asked at its leader.
with_etcd()
{
	local i port at=http://127.0.0.1
	command -v etcd etcdctl >/dev/null || return
	for i in 1 2 3; do
		taskset -c "$cores" etcd --name "e$i" --data-dir "$work/e$i" --listen-client-urls "$at:2379$i" \
			--advertise-client-urls "$at:2379$i" --listen-peer-urls "$at:2380$i" --initial-advertise-peer-urls "$at:2380$i" \
			--initial-cluster "e1=$at:23801,e2=$at:23802,e3=$at:23803" >/dev/null 2>&1 &
	done
	soon etcd_leader && port=$(etcd_leader) && "$bench" etcd "$port" --duration 0.3 >/dev/null && of "$1" etcd "$port" "${@:2}"
}

# The quicker of the two ways to a disk counts.
beside_disk()
{
	ratio "$(in_cluster durable .latency_ns.p50)" "$({ bare_disk && bare_disk direct; } | sort -n | head -n 1)"
}

beside_etcd()
{
	ratio "$(in_cluster durable "$@")" "$(in_cluster with_etcd "$@")"
}

control_bar c1 'durable put p50, times a bare write and sync' at-most 1.5 beside_disk
control_bar c1 "durable put p50, times etcd's" at-most 1 beside_etcd .latency_ns.p50
control_bar c1 "durable puts/s of 64 clients, times etcd's" at-least 8 beside_etcd .per_second --clients 64
