# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# The scenes of apps/quickstart --tour. It is sourced, not run.
# shellcheck disable=SC2034,SC2154 # it shares its variables with apps/quickstart

# Which cores, what memory, what is degraded and why.
scene_plan()
{
	headline "this machine"
	"$weft" info
}

# A real directory of some hundred MB.
choose_directory()
{
	local directory
	for directory in /usr/lib /usr/share /usr/bin; do
		[ "$(du -sm "$directory" 2>/dev/null | cut -f1)" -gt 1000 ] || break
	done
	echo "$directory"
}

# Real data from one process to another.
scene_stream()
{
	local directory=$data name=quickstart-$$ sent received start
	[ -n "$directory" ] || directory=$(choose_directory)
	headline "$directory as a tar stream, from one process to another"
	mkfifo "$scratch/to_sum" "$scratch/to_count"
	start=$(date +%s%N)
	sha256sum <"$scratch/to_sum" >"$scratch/sent" &
	wc -c <"$scratch/to_count" >"$scratch/bytes" &
	"$weft" recv $name 2>"$scratch/receiver" | tee "$scratch/to_count" | sha256sum >"$scratch/received" &
	# What this user may not read is left out.
	if ! { tar --create --file=- "$directory" 2>/dev/null || true; } | tee "$scratch/to_sum" | "$weft" send --wait $name; then
		cat "$scratch/receiver" >&2
		exit 1
	fi
	wait
	sent=$(cut -d' ' -f1 "$scratch/sent")
	received=$(cut -d' ' -f1 "$scratch/received")
	echo "$(($(cat "$scratch/bytes") / 1048576)) MiB in $((($(date +%s%N) - start) / 1000000)) ms, tar and SHA-256 on both sides"
	echo "sent     $sent"
	echo "received $received"
	if [ "$sent" != "$received" ]; then
		echo "apps/quickstart: the stream was altered" >&2
		exit 1
	fi
}

# shellcheck source=quickstart-network.sh
. apps/quickstart-network.sh

# has_calls COUNT: more than so many.
has_calls()
{
	(($(wc -l <"$scratch/calls") > $1))
}

start_members()
{
	local name
	begin_step
	for name in one two three; do
		"$build/apps/weftd/weftd" --name $name --founders 3 --discovery "static one two three" \
			--data-dir "$(realpath -- "$scratch")/$name" >"$scratch/$name.log" 2>&1 &
		members[$name]=$!
	done
	for name in one two three; do
		await "member $name" grep -qs "weftd is serving" "$scratch/$name.log"
	done
	await "a leader" find_leader
	took "members one, two and three are up, each with a log on disk, and have elected $leader"
}

# change VALUE: until the watcher has it.
change()
{
	"$weft" config set --timeout 30s greeting "$1" >/dev/null
	await "the watcher" grep -qs "$1" "$scratch/watched"
}

kill_leader()
{
	local before
	await "a leader" find_leader
	before=$(wc -l <"$scratch/calls")
	begin_step
	{ kill -KILL "${members[$leader]}" && wait "${members[$leader]}"; } 2>/dev/null || true
	took "the leader, $leader, is killed with SIGKILL"
	change still-here
	await "a new leader" find_leader
	took "$leader leads, and the watcher has the next change: $(tail -n 1 "$scratch/watched")"
	await "further calls" has_calls "$(wc -l <"$scratch/calls")"
	awk -v before="$before" 'NR > before { calls++; if ($2 != "answered") failed++; else if ($4 > slowest) slowest = $4 }
		END { printf "          the calls went on meanwhile: %d made, %d failed, the slowest in %d us\n", calls, failed, slowest
			exit failed > 0 }' "$scratch/calls"
}

# Consensus, configuration and registry. In a shell of its own, with which its processes end.
# shellcheck disable=SC2030 # each scene has its own environment
scene_cluster()
(
	local -A members
	local start leader greeting
	headline "a cluster of three members, which loses its leader"
	export WEFT_CLUSTER=quickstart WEFT_RUNTIME_DIR=$meeting/run
	mkdir -m 700 "$WEFT_RUNTIME_DIR"
	trap 'exec 2>/dev/null; kill -KILL $(jobs -p) || true; wait' EXIT
	start_members
	"$weft" config watch --from 1 greeting >"$scratch/watched" 2>"$scratch/watcher.log" &
	begin_step
	change hello
	took "the configuration is changed, and another process has seen it: $(cat "$scratch/watched")"
	begin_step
	"$build/apps/examples/service" greeter 2>"$scratch/service.log" &
	"$build/apps/examples/caller" greeter >"$scratch/calls" 2>"$scratch/caller.log" &
	await "a call" test -s "$scratch/calls"
	took "a service has registered as greeter, and is called by that name: $(head -n 1 "$scratch/calls")"
	begin_step
	"$build/apps/examples/guarded" greeter 100 20 >/dev/null 2>"$scratch/guarded.log"
	took "20 calls have passed a guard that allows the whole cluster 100 a second"
	begin_step
	"$weft" work serve demo --slots 4 -- xargs expr 2 '*' >"$scratch/doubled" 2>"$scratch/worker.log" &
	seq 20 | "$weft" work submit demo --lines --timeout 30s >/dev/null
	await "the tasks" grep -qx 40 "$scratch/doubled"
	took "20 durable tasks are submitted to a work queue, and a worker has done the last"
	kill_leader
	begin_step
	"$weft" lock --timeout 30s --permits 2 demo -- "$weft" barrier both --count 2 --timeout 30s &
	"$weft" lock --timeout 30s --permits 2 demo -- "$weft" barrier both --count 2 --timeout 30s
	wait $!
	took "two processes have shared a semaphore, and met at a barrier"
	begin_step
	"$weft" backup - | "$weft" restore - --data-dir "$meeting/restored" --name solo --cluster restored >/dev/null
	"$build/apps/weftd/weftd" --cluster restored --name solo --data-dir "$meeting/restored" 2>"$scratch/solo.log" &
	greeting=$("$weft" config get --cluster restored --timeout 30s greeting)
	took "a backup has founded a second cluster, whose greeting is $greeting"
	echo
	"$weft" registry ls
	echo
	"$weft" top --count 1
	echo
	"$build/apps/examples/audit" order-17 >/dev/null
	"$weft" events query 'weft.leader.*,weft.config.*,order.*' || (($? == 6)) # the dead leader's events are missing
)

# shellcheck disable=SC2030,SC2031 # each scene has its own environment
scene_state()
(
	headline "a replicated counter and set, which need no leader"
	export WEFT_CLUSTER=state WEFT_RUNTIME_DIR=$meeting/state
	mkdir -m 700 "$WEFT_RUNTIME_DIR"
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	"$build/apps/weftd/weftd" --name one --founders 1 2>"$scratch/state.log" &
	await "a member" "$weft" state incr visits/count 2>/dev/null
	"$build/apps/examples/visits" ada
)

# A request through two services, and an error that cascades. In a shell of its own, with which its processes end.
# shellcheck disable=SC2030,SC2031 # each scene has its own environment
scene_tracing()
(
	local tiers=$build/apps/examples/tiers trace
	headline "a failing request, traced through two services"
	export WEFT_CLUSTER=tracing WEFT_RUNTIME_DIR=$meeting/tracing WEFT_TRACE_SAMPLE=1
	mkdir -m 700 "$WEFT_RUNTIME_DIR"
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	"$build/apps/weftd/weftd" --name one --founders 1 2>"$scratch/tracing.log" &
	await "a member" "$weft" config ls 2>/dev/null
	WEFT_SERVICE_NAME=stock "$tiers" serve stock &
	WEFT_SERVICE_NAME=orders "$tiers" serve orders stock &
	trace=$(WEFT_SERVICE_NAME=shop "$tiers" order orders pear | sed -n 's/^trace //p' || true)
	await "its spans" has_five_spans "$trace"
	"$weft" trace "$trace"
	echo
	"$weft" errors
)

# shellcheck disable=SC2030,SC2031 # each scene has its own environment
scene_supervision()
(
	local pid
	headline "a killed process runs again"
	export WEFT_CLUSTER=supervision WEFT_RUNTIME_DIR=$meeting/supervision
	mkdir -m 700 "$WEFT_RUNTIME_DIR"
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	if [ "$(id -u)" != 0 ]; then
		echo "user: $(id -u)"
	elif setpriv --reuid=nobody --clear-groups true 2>/dev/null; then
		echo "user: nobody"
	fi >"$scratch/supervisor.yaml"
	[ -s "$scratch/supervisor.yaml" ] || { echo "left out: root cannot switch to another user here"; return; }
	"$build/apps/weftd/weftd" --name one --founders 1 2>"$scratch/supervision.log" &
	await "a member" "$weft" config ls 2>/dev/null
	"$weft" service supervise "$scratch/supervisor.yaml" 2>"$scratch/supervisor.log" &
	await "a supervisor" grep -qs supervisor.ready "$scratch/supervisor.log"
	"$build/apps/examples/supervised"
	pid=$("$weft" service ls | awk 'NR == 2 { print $5 }')
	kill -KILL "$pid"
	await "its restart" has_restarted
	"$weft" service ls
)

has_restarted()
{
	[[ $("$weft" service ls --json) =~ \"running\",\"pid\":[0-9]+,\"restarts\":1 ]]
}

has_five_spans()
{
	[ "$("$weft" trace "$1" 2>/dev/null | grep -c FAILED)" = 5 ]
}

# Publish/subscribe and the cache across an overlay. In a shell of its own, with which its processes end.
# shellcheck disable=SC2031 # each scene has its own environment
scene_overlay()
(
	local start i version subscribers=()
	headline "an overlay of 12 members, which changes its topology under load"
	export WEFT_CLUSTER=overlay WEFT_RUNTIME_DIR=$meeting/overlay
	mkdir -m 700 "$WEFT_RUNTIME_DIR"
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	begin_step
	"$weft" up --members 12 >"$scratch/up.log" 2>&1 &
	await "the members" grep -qs "is up" "$scratch/up.log"
	took "weft up --members 12"
	for i in {1..12}; do
		"$weft" sub --member "overlay-$i" --count 100000 --timeout 30s numbers >"$scratch/numbers-$i" &
		subscribers+=($!)
	done
	begin_step
	{
		seq 50000
		"$weft" overlay switch --timeout 30s client-server:overlay-1,overlay-2 >"$scratch/switch.log"
		seq 50001 100000
	} | "$weft" pub --member overlay-5 --wait 12 --timeout 30s numbers
	for i in {1..12}; do
		wait "${subscribers[i - 1]}"
		seq 100000 | cmp - "$scratch/numbers-$i"
	done
	took "a subscriber on each got 100,000 messages in order, while the cluster switched to client-server"
	begin_step
	"$weft" cache put --member overlay-1 --name program "$weft" >/dev/null
	"$weft" cache broadcast --member overlay-1 program >/dev/null
	took "the weft program is put in the cache of one member, and broadcast to all"
	begin_step
	version=$("$weft" cache run --member overlay-12 --local program -- {} --version)
	took "another member's copy runs straight from shared memory: $version"
	echo
	"$weft" ping --member overlay-5 --count 1 overlay-9
)

# Counters, read from outside a process that cannot answer.
scene_metrics()
(
	local pid
	headline "the metrics of a stopped process"
	mkfifo "$scratch/lines"
	"$build/apps/examples/metered" "quickstart-$$" <"$scratch/lines" >/dev/null &
	pid=$!
	trap 'kill -KILL $pid; wait $pid 2>/dev/null || true' EXIT
	exec 3>"$scratch/lines"
	cat README.md docs/guide/*.md >&3
	kill -STOP $pid
	"$weft" stats --by source metered
)

# A blocking request in a dozen lines of C.
scene_simple()
(
	headline "a blocking request"
	mkdir -m 700 "$meeting/simple"
	env WEFT_RUNTIME_DIR="$meeting/simple" "$build/apps/examples/simple_server" &
	trap 'kill $!; wait $! || true' EXIT
	env WEFT_RUNTIME_DIR="$meeting/simple" "$build/apps/examples/simple_client"
)

# A daily curve with one spike, as a monitoring tool would export it.
scene_analyze()
{
	headline "an anomaly in five days of load, and a forecast"
	awk 'BEGIN { print "time,load"; for (i = 0; i < 1440; i++)
		printf "%d,%d\n", 1710288000 + 300 * i, 500 + 200 * sin(i / 45.84) + 400 * (i == 1000) }' |
		"$weft" analyze --horizon 12h -
}

# Ranks that find each other through their launcher.
scene_job()
{
	local start
	headline "a parallel job"
	begin_step
	"$weft" run -n 8 "$build/apps/examples/pi"
	took "weft run -n 8 pi; srun and mpirun start the same program"
}

# Latency, rate and bandwidth beside the floor.
scene_figures()
{
	headline "figures, beside the machine's own limit"
	"$weft" perf lat --duration 1
	"$weft" perf rate --duration 1
	"$weft" perf bw --duration 1
	"$weft" perf rpc --duration 1 --window 32
	"$weft" perf rpc --duration 0.2 --rate 10k,100k,1M,10M,100M
}

run_tour()
{
	scene_plan
	scene_stream
	scene_network
	scene_cluster
	scene_state
	scene_tracing
	scene_supervision
	scene_overlay
	scene_metrics
	scene_simple
	scene_analyze
	scene_rollout
	scene_job
	scene_figures
}
