# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# The default demo of apps/quickstart. It is sourced, not run.
# shellcheck disable=SC2034,SC2154 # it shares its variables with apps/quickstart

# on HOST COMMAND...: runs weft there. With a runtime directory each, hosts cannot reach each other over shared memory.
on()
{
	WEFT_RUNTIME_DIR=$meeting/host-$1 "$weft" "${@:2}"
}

# Sets each host's address. For DPDK, each weftd gets a network namespace with an interface on a bridge.
connect_hosts()
{
	local name number=0 switch reason=
	if [ "$(id -u)" != 0 ]; then
		reason="the demo uses DPDK only as root"
	elif ! [ -e "$build/libweft-dpdk.so" ]; then
		reason="weft was built without libdpdk-dev"
	elif ! command -v ip >/dev/null; then
		reason="the demo uses DPDK only if iproute2 is installed"
	elif ! unshare --net sh -c 'ip link add br0 type bridge && ip link add type veth' 2>/dev/null; then
		reason="DPDK needs network namespaces and a bridge, which cannot be created here"
	fi
	if [ -n "$reason" ]; then
		network="udp on loopback ($reason)"
		# An address derived from the process id has all its ports free.
		for name in "${names[@]}"; do
			address[$name]=udp:127.$(($$ / 65536 + 1)).$(($$ / 256 % 256)).$(($$ % 256)):$((7000 + ++number))
		done
		return
	fi
	network="DPDK (af_packet), between network namespaces"
	export WEFT_DPDK_DEVICE=net_af_packet0,iface=eth0 WEFT_DPDK_HUGE_PAGES=no
	for name in switch "${names[@]}"; do
		unshare --net sleep 600 &
		namespace[$name]=$!
		await "a network namespace" is_ready $!
	done
	switch=(nsenter --net --target "${namespace[switch]}")
	"${switch[@]}" ip link add br0 up type bridge
	for name in "${names[@]}"; do
		"${switch[@]}" ip link add "to-$name" up master br0 type veth peer name eth0 netns "${namespace[$name]}"
		nsenter --net --target "${namespace[$name]}" ip link set eth0 up
		address[$name]=dpdk:10.0.0.$((++number)):7000
	done
}

show_placement()
{
	headline "where weftd places its threads on this machine"
	"$weft" info | sed -n '/^machine/s/^machine */  machine    /p'
	"$build/apps/weftd/weftd" --dry-run --share "${address[one]}" --key-file "$scratch/key" | sed '1,/^Plan$/d'
}

start_cluster()
{
	local name enter
	headline "an encrypted cluster of three hosts"
	echo "over $network"
	begin_step
	for name in "${names[@]}"; do
		enter=()
		[ -z "${namespace[$name]:-}" ] || enter=(nsenter --net --target "${namespace[$name]}")
		mkdir -m 700 "$meeting/host-$name"
		WEFT_RUNTIME_DIR=$meeting/host-$name "${enter[@]}" "$build/apps/weftd/weftd" --name "$name" --founders 3 \
			--share "${address[$name]}" --key-file "$scratch/key" --discovery "static ${address[*]}" \
			--data-dir "$scratch/data-$name" --cache-budget 512M >"$scratch/host-$name.log" 2>&1 &
		members[$name]=$!
	done
	for name in "${names[@]}"; do
		await "host $name" has_status "$name" "is healthy: 3 of 3"
	done
	WEFT_RUNTIME_DIR=$meeting/host-one await "a leader" find_leader
	took "hosts one, two and three share a key, and have elected $leader"
}

# has_status HOST WORDS: keeps the output in $status.
has_status()
{
	status=$(on "$1" status 2>/dev/null) || true
	[[ $status == *"$2"* ]]
}

show_topic()
{
	local name subscribers=()
	headline "a topic"
	echo "one\$ seq 10000 | weft pub --wait 2 numbers"
	begin_step
	for name in two three; do
		WEFT_RUNTIME_DIR=$meeting/host-$name "$weft" sub --count 10000 --timeout 30s numbers >"$scratch/numbers-$name" &
		subscribers+=($!)
	done
	seq 10000 | on one pub --wait 2 --timeout 30s numbers
	wait "${subscribers[@]}"
	for name in two three; do
		seq 10000 | cmp - "$scratch/numbers-$name"
	done
	took "subscribers on two and three each got 10,000 messages in order"
}

show_cache()
{
	local directory=${data:-docs} id size
	headline "a directory, spread by the cache"
	begin_step
	if ! id=$(on one cache put --timeout 60s --name files "$directory" 2>"$scratch/refusal"); then
		echo "$(cat "$scratch/refusal"); using docs instead"
		directory=docs
		id=$(on one cache put --timeout 60s --name files "$directory")
	fi
	echo "one\$ weft cache put $directory --name files && weft cache broadcast files"
	on one cache broadcast --timeout 60s files >/dev/null
	took "all three hosts have it in shared memory, with the id ${id:0:16}..."
	echo "three\$ weft cache get files -o copy"
	begin_step
	on three cache get --timeout 60s files -o "$scratch/copy" >/dev/null
	# An id covers every path, mode and byte.
	if [ "$(on three cache put --timeout 60s "$scratch/copy")" != "$id" ]; then
		echo "apps/quickstart: the copy differs from $directory" >&2
		exit 1
	fi
	size=$(find "$scratch/copy" -type f -printf '%s\n' | awk '{ sum += $1 } END { printf "%d files, %.1f MiB", NR, sum / 2^20 }')
	took "three has an identical copy: $size"
}

show_failover()
{
	local name survivors=() greeting
	headline "the leader is killed"
	WEFT_RUNTIME_DIR=$meeting/host-one await "a leader" find_leader
	for name in "${names[@]}"; do
		[ "$name" = "$leader" ] || survivors+=("$name")
	done
	begin_step
	{ kill -KILL "${members[$leader]}" && wait "${members[$leader]}"; } 2>/dev/null || true
	took "the leader, $leader, is killed with SIGKILL"
	on "${survivors[0]}" config set --timeout 30s greeting still-here >/dev/null
	greeting=$(on "${survivors[1]}" config get --timeout 30s greeting)
	WEFT_RUNTIME_DIR=$meeting/host-${survivors[1]} await "a new leader" find_leader
	took "$leader leads, and ${survivors[1]} reads what ${survivors[0]} has written since: $greeting"
	echo "$leader\$ weft status"
	await "the cluster's status" has_status "$leader" "2 of 3 voters"
	sed '/^member/d; /^$/d' <<<"$status"
}

# In a subshell, so that its processes end with it.
# shellcheck disable=SC2030 # each scene has its own environment
show_cluster()
(
	local -A address namespace members
	local names=(one two three) network start leader status
	export WEFT_CLUSTER=quickstart
	trap 'exec 2>/dev/null; kill -KILL $(jobs -p) || true; wait' EXIT
	connect_hosts
	show_placement
	start_cluster
	show_topic
	show_cache
	show_failover
)

# figure TEST LABEL COLUMN DIVISOR FORMAT: one row, from a column of the test's CSV and that of its baseline.
figure()
{
	"$weft" perf "$1" --duration 0.5 --csv >"$scratch/figure" 2>>"$scratch/warnings" || { cat "$scratch/warnings" >&2 && exit 1; }
	awk -F, -v label="$2" -v name="$3" -v divisor="$4" -v format="$5" '
		NR == 1 { for (i = 1; i <= NF; i++) column[$i] = i }
		NR == 2 { printf "%-28s %18s %18s\n", label, sprintf(format, $column[name] / divisor),
			sprintf(format, $column["floor_" name] / divisor) }' "$scratch/figure"
}

show_figures()
{
	headline "between two processes, beside bare shared memory on the same cores"
	printf '%-28s %18s %18s\n' "" weft baseline
	figure lat "64 B round trip, median" round_trip_ns.p50 1 "%d ns"
	figure rate "64 B messages" per_second 1e6 "%.2f million/s"
	figure bw "1 MiB throughput, zero-copy" bytes_per_second 1e9 "%.2f GB/s"
	head -n 2 "$scratch/warnings"
}

run_demo()
{
	show_cluster
	show_figures
}

suggest_next_steps()
{
	headline "what to try next"
	echo "export PATH=$(printf %q "$(realpath -- "$build")/apps/weft"):\$PATH"
	echo "weft doctor                 # check this host"
	echo "weft up                     # start a trial cluster; then run weft top in another terminal"
	$tour || echo "apps/quickstart --tour      # the registry, locks, work queues, tracing, rollouts and more"
	echo "less docs/tutorial.md       # a first program; docs/walkthrough.md has a complete service"
	printf 'cmake --build %q && sudo cmake --install %q    # build the rest, and install\n' "$build" "$build"
}
