# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Leaders that are killed, groups in the simulation, and a follower whose disk fails. Each fails unless all stays correct.

# failover_bars HOW WHAT: two lines from one run, then the other profile.
failover_bars()
{
	local program=$build/tests/core_services/runner/failover json
	wanted c4 || return 0
	json=$("$program" "$1" 100) || json=
	rounds=1 states=any bar c4 "leader $2 100 times: next put p50, ms" at-most 1000 jq -n "$json.next_put_ms.p50 // empty"
	rounds=1 states=any bar c4 "leader $2 100 times: next put p99, ms" at-most 1500 jq -n "$json.next_put_ms.p99 // empty"
	json=$("$program" "$1" 100 metal) || json=
	rounds=1 states=any bar c4 "leader $2 100 times, metal: p50, ms" at-most 150 jq -n "$json.next_put_ms.p50 // empty"
}

seeds_that_hold()
{
	"$build/tests/sim/raft_sim" --seeds "$1" >/dev/null && echo "$1"
}

mistakes_caught()
{
	"$build/tests/sim/raft_sim_mistaken" --mistakes | awk '/mistakes caught$/ && $1 == $3 { print $1 }'
}

# with_fault FAULT HEALTH: the rate while m3's disk is so, times that before. The status must say it, and then that all is well.
with_fault()
{
	local before during
	mkdir "$work/backing" "$work/faulty"
	"$build/tests/core_services/storage/faulty_disk" "$work/backing" "$work/faulty" >/dev/null &
	soon test -e "$work/faulty/.fault" && mkdir -m 700 "$work/faulty/m3" && ln -s faulty/m3 "$work/m3" &&
		members 3 --data-dir "$work/{}" && before=$(of .per_second put --window 64 m1) || return
	echo "$1" >"$work/faulty/.fault"
	during=$(of .per_second put --window 64 m1)
	"$bench" put --duration 120 m1 >/dev/null &
	soon health_is 3 "$2" && echo well >"$work/faulty/.fault" && soon health_is 3 well && ratio "$during" "$before"
}

failover_bars kill killed
failover_bars stop stopped
rounds=1 states=any bar c5 'seeds of 5 members in which all holds' at-least 10000 seeds_that_hold 10000
rounds=1 states=any bar c5 'seeded mistakes, all caught within 2000 seeds' at-least 15 mistakes_caught
control_bar c10 "rate with a follower's disk full, times before" at-least 0.9 with_fault full 'disk full'
control_bar c10 "rate with a follower's disk failing, times before" at-least 0.9 with_fault failing 'disk failing'
control_bar c10 "rate with a follower's disk slow, times before" at-least 0.9 with_fault 'slow 100' 'disk slow'
control_bar c10 "rate with a follower's writes torn, times before" at-least 0.9 with_fault torn 'disk failing'
