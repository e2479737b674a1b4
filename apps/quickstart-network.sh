# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# The scenes of apps/quickstart --tour that need two network namespaces. It is sourced, not run.
# shellcheck disable=SC2034,SC2154 # it shares its variables with apps/quickstart

# The largest file of at most 100 MB.
choose_file()
{
	find "${data:-/usr/lib}" -type f -readable -size -100000k -printf '%s %p\n' 2>/dev/null | sort -n | tail -n 1 | cut -d' ' -f2-
}

# Two network namespaces with an interface each. The words that begin a command in them are in near and far; where none can
# be made it says why, and they are for two processes here.
make_hosts()
{
	local user=() enter=(--net) problem processes=()
	[ "$(id -u)" = 0 ] || user=(--user --map-root-user) enter=(--net --user --preserve-credentials)
	if ! problem=$(unshare "${user[@]}" --net ip link add eth0 type veth peer name eth1 2>&1); then
		echo "no network namespaces can be made here (${problem##*$'\n'}): both processes are on this one, and meet over loopback"
		# Each has a directory of its own to be met in: otherwise they would meet over shared memory.
		near=(env "WEFT_RUNTIME_DIR=$meeting/near") far=(env "WEFT_RUNTIME_DIR=$meeting/far")
		mkdir -m 700 "$meeting/near" "$meeting/far"
		return 1
	fi
	unshare "${user[@]}" --net sleep 120 &
	processes+=($!)
	until is_ready $!; do sleep 0.02; done
	near=(nsenter --target $! "${enter[@]}")
	"${near[@]}" unshare --net sleep 120 &
	processes+=($!)
	until is_ready $!; do sleep 0.02; done
	far=(nsenter --target $! "${enter[@]}")
	hosts=("${processes[@]}")
	"${near[@]}" ip link add eth0 type veth peer name eth0 netns "${processes[1]}"
	"${near[@]}" ip address add 10.0.0.1/24 dev eth0
	"${far[@]}" ip address add 10.0.0.2/24 dev eth0
	"${near[@]}" ip link set eth0 up
	"${far[@]}" ip link set eth0 up
}

# share HOST ADDRESS ROLE: a member on the host near or far, which has the network for all processes there.
share()
{
	local -n host=$1
	: >"$scratch/$1.log"
	WEFT_DPDK_DEVICE="net_memif0,id=0,socket=$meeting/memif,socket-abstract=no,role=$3" \
		"${host[@]}" "$weft" share --key-file "$scratch/key" "$2" 2>"$scratch/$1.log" &
	await "the member at $2" grep -q 'is shared' "$scratch/$1.log"
}

# carry FILE FROM TO: sends it from a process behind a member at one address to one behind a member at the other.
carry()
(
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	share far "$3" server
	share near "$2" client
	start=$(date +%s%N)
	"${far[@]}" "$weft" recv --listen member: --key-file "$scratch/key" inbox 2>"$scratch/receiver" | sha256sum >"$scratch/received" &
	if ! "${near[@]}" "$weft" send --wait --to "member:${3#*:}" --key-file "$scratch/key" inbox <"$1"; then
		cat "$scratch/receiver" >&2
		exit 1
	fi
	wait $!
	received=$(cut -d' ' -f1 "$scratch/received")
	printf '%-8s %s in %d ms\n' "${3%%:*}" "$received" $((($(date +%s%N) - start) / 1000000))
	if [ "$received" != "$sent" ]; then
		echo "apps/quickstart: the file was altered" >&2
		exit 1
	fi
)

# selftest ADDRESS: exit status 1 only warns.
selftest()
(
	trap 'exec 2>/dev/null; kill $(jobs -p) || true; wait' EXIT
	"${far[@]}" "$weft" selftest --listen "$1" --key-file "$scratch/key" 2>"$scratch/selftest.log" &
	await "the listener at $1" grep -qs 'listens on' "$scratch/selftest.log"
	"${near[@]}" "$weft" selftest --to "$1" --key-file "$scratch/key" --max-size 1M --duration 200ms \
		--report "$scratch/selftest.json" || (($? == 1))
)

# From one machine to another, as far as the network can tell.
scene_network()
{
	local near=() far=() file sent addresses=(udp:10.0.0.1:7000 udp:10.0.0.2:7000)
	file=$(choose_file)
	headline "$file, from one network namespace to another"
	make_hosts || addresses=(udp:127.0.0.1:0 udp:127.0.0.1:7042)
	sent=$(sha256sum <"$file" | cut -d' ' -f1)
	echo "each has a member (weft share), which has the network; weft send and weft recv are its leaves, and share a key"
	echo "sent     $sent, $(($(stat -c %s -- "$file") / 1048576)) MiB"
	carry "$file" "${addresses[@]}"
	if [ -e "$build/libweft-dpdk.so" ]; then
		carry "$file" dpdk:10.0.0.1:7000 dpdk:10.0.0.2:7000
	else
		echo "dpdk     left out: weft was built without libdpdk-dev"
	fi
	headline "weft selftest checks the network between them"
	selftest "${addresses[1]}"
}

# reports_cost COUNT: so many hosts have the metric of the example canary.
reports_cost()
{
	[ "$("${near[@]}" "$weft" stats --all-hosts --by host canary_cost 2>/dev/null | grep -cE 'near|far')" = "$1" ]
}

# A harmful setting reaches one host and is reverted. Each host needs a network namespace, which keeps their metrics apart.
scene_rollout()
(
	local near=() far=() weftd=("$build/apps/weftd/weftd" --key-file "$scratch/key")
	headline "a harmful change is tried on one host, and reverted"
	trap 'exec 2>/dev/null; kill -KILL $(jobs -p) || true; wait' EXIT
	unset WEFT_RUNTIME_DIR
	rm -rf "$meeting/near" "$meeting/far"
	make_hosts >/dev/null || { echo "left out: no network namespaces can be made here"; return; }
	"${near[@]}" "${weftd[@]}" --name near --listen udp:10.0.0.1:7000 --founders 1 2>"$scratch/rollout-near.log" &
	"${far[@]}" "${weftd[@]}" --name far --listen udp:10.0.0.2:7000 --discovery "static udp:10.0.0.1:7000" \
		2>"$scratch/rollout-far.log" &
	await "a member" "${near[@]}" "$weft" config set -n demo batch 10 >/dev/null 2>&1
	await "the second member" "${far[@]}" "$weft" config get -n demo batch >/dev/null 2>&1
	"${near[@]}" "$build/apps/examples/canary" >/dev/null &
	"${far[@]}" "$build/apps/examples/canary" >/dev/null &
	await "their metrics" reports_cost 2
	echo "\$ weft config rollout -n demo batch 60 --minimize canary_cost --hold 1s"
	"${near[@]}" "$weft" config rollout -n demo batch 60 --minimize canary_cost --hold 1s --timeout 30s 2>&1 || (($? == 1))
	printf '\n$ weft advise\n'
	"${near[@]}" "$weft" advise
)
