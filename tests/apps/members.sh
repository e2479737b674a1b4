# shellcheck shell=bash disable=SC2154 # scratch is lib.sh's
# SPDX-License-Identifier: Apache-2.0
# After lib.sh: members as weftd processes, in a cluster of the test's own. They meet in a directory of its own too, so that any
# names will do. The log of NAME is $scratch/NAME.log, its process ${member_pid[NAME]}.
weftd=$BIN/weftd/weftd
export WEFT_CLUSTER=test-$$ WEFT_RUNTIME_DIR=$scratch/run
mkdir -m 700 "$WEFT_RUNTIME_DIR"
declare -A member_pid
# Else all members of all tests would be on the first CPU.
all_cpus=$(awk '/^Cpus_allowed_list/ { print $2 }' /proc/self/status)

end_members()
{
	local status=$?
	[ $status = 0 ] || tail -n 30 "$scratch"/*.log
	exec 2>/dev/null
	# shellcheck disable=SC2046 # a word for each
	kill -KILL $(jobs -p)
	wait
	rm -rf "$scratch"
}
trap end_members EXIT

# start_member NAME [OPTION...]: without a disk, unless --data-dir is among them.
start_member()
{
	: >"$scratch/$1.log"
	"$weftd" --name "$1" --control-cores "$all_cpus" --log info "${@:2}" >>"$scratch/$1.log" 2>&1 &
	member_pid[$1]=$!
}

# member_says NAME WORDS: whether they stand in its log; the test fails if they never can.
member_says()
{
	local lives=true
	kill -0 "${member_pid[$1]}" 2>/dev/null || lives=false
	grep -q -- "$2" "$scratch/$1.log" && return
	$lives || fail "member $1 has ended without saying \"$2\""
	return 1
}

# await_members NAME...: until each has served.
await_members()
{
	local name
	for name; do
		eventually member_says "$name" "weftd is serving"
	done
}

# start_cluster COUNT [OPTION...]: m1, m2 and so on, until they serve. {} in an option is the name: --data-dir "$scratch/{}".
start_cluster()
{
	local name names options=("${@:2}")
	mapfile -t names < <(seq -f m%g "$1")
	for name in "${names[@]}"; do
		start_member "$name" --founders "$1" --discovery "static ${names[*]}" "${options[@]//\{\}/$name}"
	done
	await_members "${names[@]}"
}

# stop_members NAME...: by SIGTERM; each must end well.
stop_members()
{
	local name
	for name; do
		kill "${member_pid[$name]}"
	done
	for name; do
		wait "${member_pid[$name]}" || fail "member $name has ended with status $?"
	done
}

# kill_member NAME: by SIGKILL.
kill_member()
{
	{ kill -KILL "${member_pid[$1]}" && wait "${member_pid[$1]}"; } 2>/dev/null
	return 0
}

# elsewhere MACHINE COMMAND...: where others are met over a network only.
elsewhere()
{
	[ -d "$scratch/run-$1" ] || mkdir -m 700 "$scratch/run-$1"
	WEFT_RUNTIME_DIR=$scratch/run-$1 "${@:2}"
}
