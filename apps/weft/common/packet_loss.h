/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packet loss, as `weft selftest` and `weft perf` judge it.
 */
#ifndef COMMON_PACKET_LOSS_H
#define COMMON_PACKET_LOSS_H

#define LOSS_WARN_PERCENT 0.1

static inline double loss_percent(double lost_packets, double sent_packets)
{
	return lost_packets > 0 && sent_packets > 0 ? 100 * lost_packets / sent_packets : 0;
}

#endif
