# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# What the data path on core 1 feels of a control plane that has core 0 to itself; and a long log.

# data_path PERCENTILE ARGUMENT...
data_path()
{
	cores=1 of ".latency_ns.$1" ping "${@:2}"
}

# beside PERCENTILE COMMAND...: times without it. In short turns, since the machine drifts by more than the bar allows.
beside()
{
	local load quiet
	taskset -c 0 "${@:2}" >/dev/null &
	load=$!
	for _ in {1..9}; do
		kill -STOP $load
		sleep 0.2
		quiet=$(data_path "$1" --duration 0.2)
		kill -CONT $load
		ratio "$(data_path "$1" --duration 0.2)" "$quiet" && echo
	done | sort -g | sed -n 5p
	kill -0 $load
}

beside_puts()
{
	cores=0 members 3 --data-dir "$work/{}" && beside "$1" "$bench" put --block --window 256 --duration 600
}

# From its start until it serves, with no snapshot to spare it any.
restart_seconds()
{
	local began options=(--data-dir "$work/{}" --snapshot-after 16GiB)
	members 1 "${options[@]}" && "$bench" put --keys 100000 --count 10000000 --window 1024 >/dev/null || return
	{ kill -KILL "${pids[1]}" && wait "${pids[1]}"; } 2>/dev/null
	began=$EPOCHREALTIME
	member 1 "${options[@]}"
	serves 1 && ratio "$EPOCHREALTIME - $began" 1 &&
		"$weft" status --json | jq -e '.snapshot_index == 0 and .applied_index > 10000000' >/dev/null
}

# memory_kib NUMBER FIELD
memory_kib()
{
	awk "/^$2:/ { print \$2 }" "/proc/${pids[$1]}/status"
}

# A new member is sent 1 GB. Prints the data path's p99 meanwhile, times before, and the most memory that either member has had
# beyond what the sender had before, in MiB.
large_snapshot()
{
	local cores=0 quiet before most
	members 1 --data-dir "$work/{}" --snapshot-after 16GiB &&
		"$bench" put --keys 250000 --count 250000 --size 4000 --window 64 >/dev/null || return
	before=$(memory_kib 1 VmRSS) quiet=$(data_path p99 --duration 3)
	taskset -c 1 "$bench" ping --duration 600 >"$work/ping" &
	local ping=$!
	taskset -pc 0 $BASHPID >/dev/null
	member 2 --data-dir "$work/{}"
	serves 2 && grep -qE 'been sent a snapshot.* [0-9]{10} bytes' "$work/m2.log" && kill $ping && wait $ping || return
	most=$({ memory_kib 1 VmHWM && memory_kib 2 VmHWM; } | sort -n | tail -n 1)
	echo "$(ratio "$(jq .latency_ns.p99 "$work/ping")" "$quiet") $(((most - before) / 1024))"
}

of_snapshot()
{
	large_snapshot >"$work/figures" && cut -d ' ' -f "$1" "$work/figures"
}

control_bar c7 'data path p50 beside full load, times idle' at-most 1.03 beside_puts p50
control_bar c7 'data path p99 beside full load, times idle' at-most 1.15 beside_puts p99
control_bar c8 'restart with 10 million entries, s' at-most 5 restart_seconds
control_bar c8 'data path p99 while 1 GB is sent, times idle' at-most 1.25 of_snapshot 1
rounds=1 control_bar c8 'memory for that beyond the state, MiB' at-most 256 of_snapshot 2
