# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Clusters on this machine for the bars of the control plane. Their files are under the build directory: /tmp may be no disk.
bench=$build/perf/control/control-bench weftd=$build/apps/weftd/weftd
cores=0-1

# in_cluster FUNCTION ARGUMENT...: with a name and a directory, $work, of its own; what it has started ends with it.
in_cluster()
(
	work=$(mktemp -d "$(realpath "$build")/bars.XXXXXX")
	export WEFT_CLUSTER=bars-$BASHPID
	WEFT_RUNTIME_DIR=$(mktemp -d)
	export WEFT_RUNTIME_DIR
	trap 'exec 2>/dev/null; set +e; kill -KILL $(jobs -p); wait; umount -l "$work/faulty"; rm -rf "$work" "$WEFT_RUNTIME_DIR"' EXIT
	"$@"
)

# soon COMMAND...: until it succeeds, for two minutes at most.
soon()
{
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || return 1
		sleep 0.05
	done
}

# member NUMBER OPTION...: {} in an option is its name. The members share $cores, instead of one taking a core of them each.
member()
{
	local options=("${@:2}")
	: >"$work/m$1.log"
	"$weftd" --name "m$1" --control-cores "$cores" --discovery "static m1 m2 m3" "${options[@]//\{\}/m$1}" >>"$work/m$1.log" 2>&1 &
	pids[$1]=$!
}

serves()
{
	soon grep -q "weftd is serving" "$work/m$1.log" && taskset -apc "$cores" "${pids[$1]}" >/dev/null
}

# members COUNT OPTION...: all vote, and m1 leads.
members()
{
	local i
	for ((i = 1; i <= $1; i++)); do member "$i" --founders "$1" --voters "$1" "${@:2}"; done
	for ((i = 1; i <= $1; i++)); do serves "$i" || return; done
	"$weft" raft transfer m1 >/dev/null
}

# of FIELD TEST ARGUMENT...: of one run of control-bench.
of()
{
	taskset -c "$cores" "$bench" --duration "$seconds" "${@:2}" | jq "$1"
}

# health_is NUMBER WORDS
health_is()
{
	"$weft" raft status --member m1 --json | jq -e ".members[$1 - 1].health == \"$2\""
}

# control_bar: as bar, with a new cluster for each round. The cores' distance is small change here.
control_bar()
{
	states=any bar "$1" "$2" "$3" "$4" in_cluster "${@:5}"
}
