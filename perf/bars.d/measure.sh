# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# What all bars are made of: tests of weft and of its peers, rounds, and the line that a bar prints.
fails=0

# One test of weft, as JSON.
run_weft()
{
	timeout 120 "$weft" perf --json --duration "$seconds" "$@"
}

# One test of a peer, as JSON; nothing when it is not there.
run_peer()
{
	local name=$1
	shift
	[ -x "$peers/$name" ] || return 0
	case $name in
	openmpi) timeout 120 mpirun.openmpi --allow-run-as-root --oversubscribe -n 2 "$peers/$name" -d "$seconds" "$@" ;;
	mpich) timeout 120 mpirun.mpich -n 2 "$peers/$name" -d "$seconds" "$@" ;;
	*) timeout 120 "$peers/$name" -d "$seconds" "$@" ;;
	esac 2>/dev/null || true
}

# rounds_of FUNCTION ARGUMENT...: FUNCTION prints one number a round, and "STATE-BEFORE STATE-AFTER" comes from the
# probe around it. Prints "median low high count state failed": a round without a number has failed.
rounds_of()
{
	local round before after figure
	for ((round = 0; round < rounds; round++)); do
		before=$(state)
		figure=$("$@") || figure=
		after=$(state)
		if [ -z "$figure" ]; then
			echo failed
		elif [ "$before" = "$after" ]; then
			echo "$before $figure"
		fi
	done | sort -k1,1 -k2,2g | awk '
		$1 == "failed" { failed++; next }
		{ count[$1]++; figures[$1, count[$1]] = $2 }
		END {
			for (s in count) if (count[s] > count[best]) best = s
			n = count[best]
			if (!n) { print "- - - 0 none", failed + 0; exit }
			m = n % 2 ? figures[best, (n + 1) / 2] : (figures[best, n / 2] + figures[best, n / 2 + 1]) / 2
			print m, figures[best, 1], figures[best, n], n, best, failed + 0
		}'
}

# Bars that the distance of the cores has nothing to do with set states=any.
states=
state()
{
	if [ "$states" = any ]; then
		echo any
		return
	fi
	"$build/perf/floor-probe" --placement --json | jq -r '.. | .state? // empty' | head -n 1
}

# bar NUMBER NAME at-most|at-least BOUND FUNCTION ARGUMENT...
bar()
{
	local number=$1 name=$2 sense=$3 bound=$4 median low high count where failed verdict
	wanted "$number" || return 0
	shift 4
	read -r median low high count where failed < <(rounds_of "$@")
	if [ "$count" = 0 ]; then
		verdict='not measured'
	elif ((failed)); then
		verdict="falls short: $failed rounds failed"
	elif awk "BEGIN { exit !($([ "$sense" = at-most ] && echo "$median <= $bound" || echo "$median >= $bound")) }"; then
		verdict=holds
	else
		verdict='falls short'
	fi
	[ "$verdict" = holds ] || fails=1
	printf '%3s  %-52s %8s (%s to %s, %d rounds, %s)  %s %s  %s\n' "$number" "$name" "$median" "$low" "$high" "$count" \
		"$where" "${sense/-/ }" "$bound" "$verdict"
}

# ratio OVER UNDER: nothing where one of them is missing.
ratio()
{
	[ -z "$1" ] || [ -z "$2" ] || awk "BEGIN { if ($2 > 0) printf \"%.3f\", ($1) / ($2) }"
}

# figure FIELD TEST ARGUMENT...: one field of one test's JSON.
figure()
{
	local field=$1
	shift
	run_weft "$@" | jq "$field * 1000 | round / 1000"
}

# quotient OVER UNDER TEST ARGUMENT...: of two fields of one run.
quotient()
{
	local over=$1 under=$2 json
	shift 2
	json=$(run_weft "$@")
	ratio "$(jq "$over" <<<"$json")" "$(jq "$under" <<<"$json")"
}

# small_beside_bulk COMMAND...: of `weft perf mix`, p99 of small messages beside the worse of both bulk streams, times alone.
small_beside_bulk()
{
	"$@" | jq '([.beside_loans_ns.p99, .beside_copies_ns.p99] | max) / .alone_ns.p99 * 1000 | round / 1000'
}
