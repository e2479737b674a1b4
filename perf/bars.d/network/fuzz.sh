# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Whatever reads what comes over a network, under libFuzzer with AddressSanitizer. What they find that is new stays in
# build/fuzz/tests/fuzz/corpus.

# fuzzed NAME...: side by side; for how many seconds the shortest ran. Nothing if one crashed, leaked or hung.
fuzzed()
{
	local name at=build/fuzz/tests/fuzz
	{ cmake --preset fuzz && cmake --build --preset fuzz; } >/dev/null || return
	for name; do
		"$at/${name}_fuzz" -max_total_time=600 -timeout=5 -rss_limit_mb=2048 "-artifact_prefix=$at/" "$at/corpus/$name" \
			"tests/fuzz/corpus/$name" 2>"$at/$name.log" && sed -n 's/^Done .* in \([0-9]*\) second.*/\1/p' "$at/$name.log" &
	done | sort -n | awk -v all=$# 'NR == 1 { least = $1 } END { if (NR == all) print least }'
}

rounds=1 states=any bar n13 'packets and their frames fuzzed, seconds' at-least 600 fuzzed path path_packet
rounds=1 states=any bar n13 'addresses; frames, ARP, neighbours fuzzed, seconds' at-least 600 fuzzed ip_address dpdk_frame
rounds=1 states=any bar n13 'frames of links and their control fuzzed, seconds' at-least 600 fuzzed link control
rounds=1 states=any bar n13 'what verbs and ud say fuzzed, seconds' at-least 600 fuzzed verbs_wire ud_wire
