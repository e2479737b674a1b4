# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Hosts as network namespaces, on one switch. After lib.sh.

# hosts COUNT: host N has the address 10.84.0.N on its eth0. Skips the test where there are none.
hosts()
{
	local host problem
	host_count=$1
	# shellcheck disable=SC2154 # from lib.sh
	trap 'kill $(jobs -p) 2>/dev/null; wait; for host in $(seq 0 $host_count); do ip netns delete weft-$$-$host; done 2>/dev/null; rm -rf "$scratch"' EXIT
	if ! problem=$( { ip netns add weft-$$-0 && ip -n weft-$$-0 link add switch up type bridge; } 2>&1); then
		echo "skipped: no network namespaces here: $problem"
		exit 77
	fi
	for host in $(seq "$host_count"); do
		ip netns add weft-$$-"$host"
		ip link add eth0 netns weft-$$-"$host" type veth peer name "port$host" netns weft-$$-0
		ip -n weft-$$-0 link set "port$host" master switch up
		ip -n weft-$$-"$host" link set lo up
		ip -n weft-$$-"$host" address add "10.84.0.$host/24" dev eth0
		ip -n weft-$$-"$host" link set eth0 up
		mkdir -m 700 "$scratch/$host"
	done
}

# Skips the test for all but root of the whole machine.
need_xdp()
{
	local outside count
	read -r _ outside count </proc/self/uid_map
	[ "$(id -u) $outside $count" != "0 0 4294967295" ] || return 0
	echo "skipped: af_xdp needs root"
	exit 77
}

# on HOST COMMAND...: there, with a runtime directory of its own.
on()
{
	local host=$1
	shift
	WEFT_RUNTIME_DIR=$scratch/$host nsenter --net="/run/netns/weft-$$-$host" "$@"
}

# cut HOST MATCH...: drops what comes to it and matches (udp dport ..., ip saddr ...); until `mend HOST`.
cut()
{
	local host=$1
	shift
	on "$host" nft "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; add rule inet cut in $* drop" ||
		fail "there is no filter"
}
mend()
{
	on "$1" nft delete table inet cut
}

# narrow HOST MTU: the switch sends it no longer packets, and tells nobody.
narrow()
{
	ip -n weft-$$-0 link set "port$1" mtu "$2"
}

# part HOST...: the switch lets nothing pass between them, until `rejoin HOST...`.
part()
{
	isolate on "$@"
}
rejoin()
{
	isolate off "$@"
}
isolate()
{
	local host state=$1
	shift
	for host in "$@"; do
		bridge -n weft-$$-0 link set dev "port$host" isolated "$state" || fail "the switch cannot part hosts"
	done
}
