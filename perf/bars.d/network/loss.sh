# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# Networks that lose packets, and many who send to one. Faults are made at both ends, over loopback.
disorder=reorder=0.01,duplicate=0.01,corrupt=0.01

# soak FAULTS MESSAGES: bytes a second, of messages that all came as they were sent; nothing otherwise.
soak()
{
	WEFT_FAULT=seed=1,$1 timeout 1200 "$weft" perf soak --json --driver fault+udp --count "$2" | jq .bytes_per_second
}

soak_with_loss()
{
	ratio "$(soak drop=0.01 300000)" "$(soak drop=0 300000)"
}

# soak_with_all_faults LOSS: 1 when all came, once, unaltered and in order.
soak_with_all_faults()
{
	[ -n "$(soak "drop=$1,$disorder" 10000000)" ] && echo 1 || echo 0
}

# The same over a simulated network, at each rate of loss.
simulated_with_all_faults()
{
	[ -x "$build/tests/fabric/path/lossy_ut" ] || return
	WEFT_TEST_MESSAGES=10000000 timeout 1200 "$build/tests/fabric/path/lossy_ut" at_each_rate_of_loss >/dev/null &&
		echo 1 || echo 0
}

simulated_goodput_with_loss()
{
	"$build/tests/fabric/path/lossy_ut" losses_are_made_good | sed -n 's/.* 1\.0 % lost: \([0-9.]*\) .*/\1/p'
}

# Small messages on a simulated line of 10 Gb/s that bulk fills: the worst p99 there, with the way back, times that alone. The
# line drops, or marks, or loses 0.1 %.
simulated_beside_bulk()
{
	"$build/tests/fabric/path/urgent_ut" on_a_line_that_bulk_fills | grep -o 'p99 [0-9]*' |
		awk 'NR == 1 { alone = $2 } $2 > most { most = $2 } END { if (NR > 1) printf "%.3f", (most + alone) / (2 * alone) }'
}

# incast FIELD: of 64 senders to one receiver, simulated: the least "line", or the most that "p99" shows, in products of
# bandwidth and delay, where the network marks packets.
incast()
{
	"$build/tests/fabric/path/incast_ut" messages_share_the_line | awk -v field="$1" '
		match($0, /[0-9][0-9.]* of the line/) { share = substr($0, RSTART) + 0; if (!least || share < least) least = share }
		match($0, /p99 [0-9]+/) { waits = substr($0, RSTART + 4) / 25000; if (waits > most) most = waits }
		END { if (least) print field == "line" ? least : most }'
}

bar n6 'goodput at 1 % loss, times that at none' at-least 0.7 soak_with_loss
rounds=1 states=any bar n6 'the same, simulated' at-least 0.7 simulated_goodput_with_loss
for loss in 0 0.001 0.01 0.05; do
	rounds=1 states=any bar n6 "10 million over udp, all faults, loss $loss (1: as sent)" at-least 1 soak_with_all_faults $loss
done
rounds=1 states=any bar n6 'the same four times 10 million, simulated' at-least 1 simulated_with_all_faults
rounds=1 states=any bar n7 '64 B beside 1 MiB, simulated, also with 0.1 % loss' at-most 3 simulated_beside_bulk
rounds=1 states=any bar n8 '64 senders to one, 100 Gb/s, ECN: share of the line' at-least 0.9 incast line
rounds=1 states=any bar n8 'what waits there, p99, bandwidth-delay products' at-most 5 incast p99
