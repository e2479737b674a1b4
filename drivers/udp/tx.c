/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending: up to UDP_TX_PACKETS packets in one call of the system. Consecutive ones of one length to one port of one
 * address cross the kernel as one long message, which is cut into packets at its other end (UDP_SEGMENT).
 */
#include "udp/udp.h"

#include <errno.h>
#include <netinet/udp.h>
#include <string.h>

/* What follows when the system refuses the first message of a call. */
enum verdict { FULL, AGAIN, LOST };

static uint32_t length_of(const struct weft_net_tx *packet)
{
	uint32_t len = packet->pieces[0].len_bytes;

	for (unsigned int i = 1; WEFT_UNLIKELY(i < packet->piece_count); i++)
		len += packet->pieces[i].len_bytes;
	return len;
}

static uint16_t steering_of(const struct weft_net_tx *packet)
{
	uint16_t word;

	memcpy(&word, packet->pieces[0].data, sizeof word);
	return word;
}

/* ---- one message ---- */

_Static_assert(CMSG_SPACE(sizeof(int)) + CMSG_SPACE(sizeof(uint16_t)) + CMSG_SPACE(sizeof(struct in6_pktinfo)) <=
		       sizeof((struct udp_tx *)0)->controls[0],
	       "room for the mark of congestion, the length of each packet and where they come from");

static void *add_control(struct msghdr *message, int level, int type, const void *data, size_t len)
{
	struct cmsghdr *control = (void *)((unsigned char *)message->msg_control + message->msg_controllen);

	control->cmsg_level = level;
	control->cmsg_type = type;
	control->cmsg_len = CMSG_LEN(len);
	message->msg_controllen += CMSG_SPACE(len);
	return memcpy(CMSG_DATA(control), data, len);
}

/* Adjacent pieces are merged: the kernel copies one long iovec much faster than many short ones. */
static void add_pieces(struct msghdr *message, const struct weft_net_tx *packet)
{
	for (unsigned int i = 0; i < packet->piece_count; i++) {
		const struct weft_net_piece *piece = &packet->pieces[i];
		struct iovec *next = &message->msg_iov[message->msg_iovlen];

		if (message->msg_iovlen && (char *)next[-1].iov_base + next[-1].iov_len == piece->data) {
			next[-1].iov_len += piece->len_bytes;
		} else {
			*next = (struct iovec){(void *)piece->data, piece->len_bytes};
			message->msg_iovlen++;
		}
	}
}

/* How many packets from the first on make one message; at least one. */
static unsigned int count_alike(const struct weft_net_tx *packets, unsigned int count, uint32_t len)
{
	uint32_t total = len, next;
	unsigned int alike = 1;

	if (!weft__udp_route_of(packets[0].route)->segments)
		return 1;
	for (; alike < count && alike < UDP_TX_SEGMENTS; alike++) {
		const struct weft_net_tx *packet = &packets[alike];

		if (packet->route != packets[0].route || packet->ecn != packets[0].ecn ||
		    steering_of(packet) != steering_of(&packets[0]))
			break;
		next = length_of(packet);
		if (next > len || total + next > UDP_TX_BYTES)
			break;
		total += next;
		if (next < len)
			return alike + 1; /* a shorter one ends it */
	}
	return alike;
}

static void describe_message(struct msghdr *message, const struct weft_net_tx *packet, struct udp_route *via,
			     unsigned int alike, uint32_t len)
{
	struct udp_route *route = via ? via : weft__udp_route_of(packet->route);
	uint16_t segment = (uint16_t)len;
	int ecn = packet->ecn;

	message->msg_name = &route->to;
	message->msg_namelen = route->to_len;
	message->msg_controllen = 0;
	if (ecn != UDP_ECN)
		add_control(message, route->v6 ? IPPROTO_IPV6 : IPPROTO_IP, route->v6 ? IPV6_TCLASS : IP_TOS, &ecn,
			    sizeof ecn);
	if (route->from_len == sizeof route->from.v6)
		add_control(message, IPPROTO_IPV6, IPV6_PKTINFO, &route->from, route->from_len);
	else if (route->from_len)
		add_control(message, IPPROTO_IP, IP_PKTINFO, &route->from, route->from_len);
	if (alike > 1)
		add_control(message, IPPROTO_UDP, UDP_SEGMENT, &segment, sizeof segment);
}

/* ---- one call ---- */

static bool too_long(const struct weft_net_tx *packet)
{
	return length_of(packet) > packet->route->payload_max;
}

/* Lays out messages of packets up to the first one that is too long; returns how many messages. via, unless NULL, replaces their route. */
static unsigned int lay_out(struct udp_tx *tx, const struct weft_net_tx *packets, unsigned int count,
			    struct udp_route *via)
{
	unsigned int messages = 0, at = 0, run = 0;
	struct iovec *pieces = tx->pieces;

	count = count < UDP_TX_PACKETS ? count : UDP_TX_PACKETS;
	while (run < count && !too_long(&packets[run]))
		run++;
	for (; at < run; messages++) {
		struct msghdr *message = &tx->headers[messages].msg_hdr;
		uint32_t len = length_of(&packets[at]);
		unsigned int alike = count_alike(&packets[at], run - at, len);

		message->msg_control = tx->controls[messages];
		message->msg_iov = pieces;
		message->msg_iovlen = 0;
		describe_message(message, &packets[at], via, alike, len);
		for (unsigned int i = 0; i < alike; i++)
			add_pieces(message, &packets[at + i]);
		pieces += message->msg_iovlen;
		tx->packet_counts[messages] = alike;
		at += alike;
	}
	return messages;
}

static enum verdict judge(int error, const struct weft_net_tx *packet, bool together)
{
	struct udp_route *route = weft__udp_route_of(packet->route);

	switch (error) {
	case EAGAIN:
	case ENOBUFS:
	case ENOMEM:
		return FULL;
	case EINTR:
		return AGAIN;
	case EMSGSIZE:
		weft__udp_route_shrink(route);
		if (too_long(packet))
			return AGAIN;
		break;
	case EINVAL:
	case EIO:
	case EOPNOTSUPP:
		break;
	default:
		return LOST;
	}
	/* What is on this way cannot cut packets: they go one by one. */
	if (!together || !route->segments)
		return LOST;
	route->segments = false;
	return AGAIN;
}

static void count_packets(struct udp_port *port, struct udp_sender *sender, const struct weft_net_tx *packets,
			  unsigned int count)
{
	uint64_t len = 0;

	for (unsigned int i = 0; i < count; i++)
		len += length_of(&packets[i]);
	sender->taken_bytes += len;
	port->stats.tx_bytes += len;
	port->stats.copied_bytes += len;
	port->stats.tx_packets += count;
	port->stats.copies += count;
}

static struct udp_sender *sender_of(const struct udp_port *port, const struct weft_net_tx *packet)
{
	return steering_of(packet) ? weft__udp_route_of(packet->route)->sender : port->knock_sender;
}

/* How many packets from the first on go by the same socket. */
static unsigned int count_by_one(const struct udp_port *port, const struct weft_net_tx *packets, unsigned int count,
				 bool by_spare)
{
	unsigned int same = 1;

	if (WEFT_LIKELY(port->knock_sender == port->senders && !by_spare))
		return count;
	while (same < count && sender_of(port, &packets[same]) == sender_of(port, &packets[0]) &&
	       (!by_spare || packets[same].route == packets[0].route))
		same++;
	return same;
}

/* One call of the system, for the packets before the first that is too long. Returns how many are done with, and whether
 * it is full. */
static unsigned int send_some(struct udp_port *port, const struct weft_net_tx *packets, unsigned int count, bool *full)
{
	struct udp_tx *tx = &port->tx;
	struct udp_sender *sender = sender_of(port, &packets[0]);
	struct udp_route via;
	int spare = sender->is_clogged ? weft__udp_spare_for(port, sender, weft__udp_route_of(packets[0].route), &via)
				       : -1;
	unsigned int messages = lay_out(tx, packets, count_by_one(port, packets, count, spare >= 0),
					spare >= 0 ? &via : NULL);
	unsigned int taken = 0;
	int sent = sendmmsg(spare >= 0 ? spare : sender->fd, tx->headers, messages, MSG_DONTWAIT | MSG_NOSIGNAL);

	port->stats.syscalls++;
	for (int i = 0; i < sent; i++)
		taken += tx->packet_counts[i];
	count_packets(port, sender, packets, taken);
	if (sent >= 0)
		return taken;
	switch (judge(errno, &packets[0], tx->packet_counts[0] > 1)) {
	case FULL:
		if (weft__udp_sender_full(port, sender))
			return 0;
		if (sender == &port->senders[1])
			break; /* nobody waits for who does not answer: knocks are said again */
		if (sender->is_clogged && spare < 0 && port->net->is_adopted)
			break; /* the losses move the paths to their relayed routes */
		*full = true;
		return 0;
	case AGAIN:
		return 0;
	case LOST:
		break;
	}
	port->stats.tx_dropped += tx->packet_counts[0];
	return tx->packet_counts[0];
}

static __attribute__((noinline)) unsigned int send_all(struct udp_port *port, const struct weft_net_tx *packets,
						       unsigned int count)
{
	unsigned int done = 0;
	bool full = false;

	while (done < count && !full) {
		if (too_long(&packets[done])) {
			port->stats.tx_dropped++;
			done++;
		} else {
			done += send_some(port, packets + done, count - done, &full);
		}
	}
	port->stats.tx_full += full;
	return done;
}

/* Whether it needs nothing said about it. */
static bool is_plain(const struct weft_net_tx *packet)
{
	return packet->piece_count == 1 && packet->ecn == UDP_ECN && !too_long(packet) && steering_of(packet);
}

/* By the call for which the kernel has least to do. False: it has not gone. */
static bool send_plain(struct udp_port *port, const struct weft_net_tx *packet)
{
	const struct udp_route *route = weft__udp_route_of(packet->route);

	if (weft__udp_shortcut_send(port, route, &packet->pieces[0]))
		return true;
	if (route->from_len)
		return false;
	port->stats.syscalls++;
	return sendto(route->sender->fd, packet->pieces[0].data, packet->pieces[0].len_bytes,
		      MSG_DONTWAIT | MSG_NOSIGNAL, &route->to.any, route->to_len) >= 0;
}

unsigned int weft__udp_tx(struct weft_net_port *base, const struct weft_net_tx *packets, unsigned int count)
{
	struct udp_port *port = weft__udp_port_of(base);

	if (count != 1 || !is_plain(packets) || weft__udp_route_of(packets->route)->sender->is_clogged) {
		port->shortcut.last = NULL; /* what went by another socket might overtake these */
		return send_all(port, packets, count);
	}
	if (!send_plain(port, packets))
		return send_all(port, packets, 1);
	count_packets(port, weft__udp_route_of(packets->route)->sender, packets, 1);
	return 1;
}
