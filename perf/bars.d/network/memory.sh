# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# What many peers cost of whom nothing is heard. Over a simulated network, as no machine has so many; what another driver's own
# part of a path takes is measured by itself, for RDMA devices in a guest that has some.

# Bytes of the heap for each of many.
idle_paths()
{
	WEFT_TEST_PATHS=20000 timeout 120 "$build/tests/fabric/path/idle_paths_ut" |
		sed -n "s/.*\.\.\.[0-9]* paths, each of \([0-9]*\) bytes.*/\\1/p"
}

# route_over KIND [COMMAND...]: bytes of a driver's own part of a path.
route_over()
{
	local kind=$1
	shift
	timeout 120 "${@:-$build/tests/drivers/net/net_conformance_ut}" "$kind" a_route_takes |
		sed -n 's/.*a route of \([0-9]*\) bytes.*/\1/p'
}

# idle_path_over KIND [COMMAND...]
idle_path_over()
{
	local path sim route
	path=$(idle_paths) && sim=$(route_over sim) && route=$(route_over "$@") || return
	[ -n "$path$sim" ] && [ -n "$route" ] && echo $((path - sim + route))
}

# Two devices in one process: one socket by two names, since DPDK allows each name one role.
idle_path_over_dpdk()
{
	local at near far
	at=$(mktemp -d)
	near="10.9.0.1=net_memif0,role=server,id=0,socket=$at/s,socket-abstract=no"
	far="10.9.0.2=net_memif1,role=client,id=0,socket=$at/./s,socket-abstract=no"
	idle_path_over dpdk4 env "WEFT_MODULE_PATH=$(realpath "$build")" WEFT_DPDK_QUEUES=1 \
		"WEFT_DPDK_DEVICE=$near;$far" "$build/tests/drivers/net/net_conformance_ut" || true
	rm -rf "$at"
}

# Links that stand at once between one simulated node and as many others, each of which has carried a request. Takes 2 GiB.
many_links()
{
	local said
	said=$(WEFT_TEST_LINKS=20000 timeout 300 "$build/tests/fabric/node/many_links_ut") || return
	sed -n 's/.*\.\.\.\([0-9]*\) links, .*/\1/p' <<<"$said"
}

in_a_guest=(tests/guest/run -r -n 1 -f "$build/libweft-ud.so" -w "$build/tests/drivers/net/net_conformance_ut"
	env "WEFT_MODULE_PATH=$(realpath "$build")" net_conformance_ut)

rounds=1 states=any bar n10 'memory of an idle path over udp, bytes' at-most 4096 idle_path_over udp4
rounds=1 states=any bar n10 'memory of an idle path over dpdk, bytes' at-most 4096 idle_path_over_dpdk
rounds=1 states=any bar n10 'memory of an idle path over ud, bytes' at-most 4096 idle_path_over ud "${in_a_guest[@]}"
rounds=1 states=any bar n10 'links of one simulated node at once' at-least 20000 many_links
