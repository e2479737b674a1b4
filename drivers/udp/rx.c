/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving: up to UDP_RX_MESSAGES messages in one call of the system, into the port's own buffers. One message may hold
 * many packets of one length, which the kernel put together (UDP_GRO); they are handed up one by one, some turns later if
 * they are many.
 *
 * The kernel puts together what has the same addresses, and steers it by its first packet. Packets for other ports that it
 * took along are lost, and the net asks for no more such help.
 */
#include "udp/udp.h"

#include <netinet/udp.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft_internal/idle.h>

#define FORGET_MAX 4096u
#define LONG_BYTES 16384u
#define SINGLE_CALLS 15u

int weft__udp_rx_init(struct udp_rx *rx)
{
	/* Not touched here, but by the worker, whose memory it shall be. */
	rx->bytes = aligned_alloc(WEFT_CACHE_LINE, (size_t)UDP_RX_MESSAGES * UDP_RX_BYTES);
	if (!rx->bytes)
		return weft_set_error(WEFT_ENOMEM, "no memory for a port's receive buffers");
	rx->asked = UDP_RX_MESSAGES;
	for (unsigned int i = 0; i < UDP_RX_MESSAGES; i++) {
		rx->pieces[i] = (struct iovec){rx->bytes + (size_t)i * UDP_RX_BYTES, 65536};
		rx->headers[i].msg_hdr = (struct msghdr){
			.msg_name = &rx->from[i],
			.msg_namelen = sizeof rx->from[i],
			.msg_iov = &rx->pieces[i],
			.msg_iovlen = 1,
			.msg_control = rx->controls[i],
			.msg_controllen = sizeof rx->controls[i],
		};
	}
	return 0;
}

void weft__udp_rx_fini(struct udp_rx *rx)
{
	for (unsigned int i = 0; i < UDP_RX_MESSAGES; i++)
		if (rx->bufs[i])
			weft_buf_put(rx->bufs[i]);
	free(rx->bytes);
}

/* ---- receiving into buffers that can be lent ---- */

static unsigned char *own_bytes(const struct udp_rx *rx, unsigned int i)
{
	return rx->bytes + (size_t)i * UDP_RX_BYTES;
}

struct weft_buf *weft__udp_rx_buffer(struct weft_net_port *base, const void *data)
{
	struct udp_port *port = weft__udp_port_of(base);

	port->rx.pool = port->pool;
	for (unsigned int i = 0; i < UDP_RX_MESSAGES; i++) {
		struct weft_buf *buf = port->rx.bufs[i];

		if (buf && (uintptr_t)data - (uintptr_t)buf->data < buf->capacity_bytes)
			return buf;
	}
	return NULL;
}

/* Replaces those of the last call's buffers that are lent. */
static __attribute__((noinline)) void renew_buffers(struct udp_rx *rx)
{
	for (unsigned int i = 0; i < rx->message_count; i++) {
		if (rx->bufs[i] && rx->bufs[i]->refs == 1)
			continue;
		if (rx->bufs[i])
			weft_buf_put(rx->bufs[i]);
		if (weft_pool_get(rx->pool, rx->pieces[i].iov_len, &rx->bufs[i]) < 0)
			rx->bufs[i] = NULL;
		rx->pieces[i].iov_base = rx->bufs[i] ? (void *)rx->bufs[i]->data : own_bytes(rx, i);
	}
}

/* ---- a message ---- */

static int read_int(const struct cmsghdr *control)
{
	unsigned char byte;
	int value = 0;

	/* The type of service is a byte, the others are integers. */
	if (control->cmsg_len >= CMSG_LEN(sizeof value)) {
		memcpy(&value, CMSG_DATA(control), sizeof value);
		return value;
	}
	memcpy(&byte, CMSG_DATA(control), sizeof byte);
	return byte;
}

/* Which of our addresses it was sent to. */
static void read_to(const struct cmsghdr *control, struct weft_net_address *out)
{
	union ip_sockaddr to = {0};
	struct in6_pktinfo v6;
	struct in_pktinfo v4;

	if (control->cmsg_level == IPPROTO_IPV6 && control->cmsg_len >= CMSG_LEN(sizeof v6)) {
		memcpy(&v6, CMSG_DATA(control), sizeof v6);
		to.v6 = (struct sockaddr_in6){.sin6_family = AF_INET6,
					      .sin6_addr = v6.ipi6_addr,
					      .sin6_scope_id = v6.ipi6_ifindex};
		weft__ip_address_from(&to, out);
	} else if (control->cmsg_level == IPPROTO_IP && control->cmsg_len >= CMSG_LEN(sizeof v4)) {
		memcpy(&v4, CMSG_DATA(control), sizeof v4);
		to.v4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = v4.ipi_addr};
		weft__ip_address_from(&to, out);
	}
}

/* The mark of congestion, where it was sent to, and how long each packet is if there are many. */
static void read_controls(struct msghdr *message, struct weft_net_rx *packet, uint32_t *packet_bytes)
{
	for (struct cmsghdr *at = CMSG_FIRSTHDR(message); at; at = CMSG_NXTHDR(message, at)) {
		if ((at->cmsg_level == IPPROTO_IP && at->cmsg_type == IP_TOS) ||
		    (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_TCLASS))
			packet->ecn = (uint8_t)(read_int(at) & WEFT_ECN_CE);
		else if ((at->cmsg_level == IPPROTO_IP && at->cmsg_type == IP_PKTINFO) ||
			 (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_PKTINFO))
			read_to(at, &packet->to);
		else if (at->cmsg_level == IPPROTO_UDP && at->cmsg_type == UDP_GRO)
			*packet_bytes = (uint32_t)read_int(at);
	}
}

/* Moves packets apart so that each begins on whole words, the last one first. */
static void align(struct udp_port *port, unsigned char *bytes, uint32_t len_bytes)
{
	struct udp_rx *rx = &port->rx;
	uint32_t stride = (rx->packet_bytes + UDP_ALIGN - 1) & ~(UDP_ALIGN - 1);

	if (rx->at != bytes) /* a pool's buffer has no room for that */
		rx->at = memcpy(bytes, rx->at, len_bytes);
	for (unsigned int i = rx->packets_left - 1; i > 0; i--) {
		uint32_t len = i == rx->packets_left - 1 ? rx->last_bytes : rx->packet_bytes;

		memmove(bytes + (size_t)i * stride, bytes + (size_t)i * rx->packet_bytes, len);
		port->stats.copies++;
		port->stats.copied_bytes += len;
	}
	rx->stride_bytes = stride;
}

/* Begins to hand up the i-th message; false if there is nothing in it. */
static bool begin(struct udp_port *port, unsigned int i)
{
	struct udp_rx *rx = &port->rx;
	struct msghdr *message = &rx->headers[i].msg_hdr;
	uint32_t len = rx->headers[i].msg_len, each = 0;

	memset(&rx->packet, 0, sizeof rx->packet);
	read_controls(message, &rx->packet, &each);
	each = each && each < len ? each : len;
	if (!len || message->msg_flags & (MSG_TRUNC | MSG_CTRUNC) || (len - 1) / each >= UDP_RX_SEGMENTS ||
	    !weft__ip_address_from(&rx->from[i], &rx->packet.from)) {
		port->stats.rx_dropped++;
		return false;
	}
	rx->packets_left = (len + each - 1) / each;
	rx->packet_bytes = rx->stride_bytes = each;
	rx->last_bytes = len - (rx->packets_left - 1) * each;
	rx->at = rx->pieces[i].iov_base;
	if (rx->packets_left > 1 && each % UDP_ALIGN)
		align(port, own_bytes(rx, i), len);
	return true;
}

static bool next_message(struct udp_port *port)
{
	while (port->rx.message < port->rx.message_count)
		if (begin(port, port->rx.message++))
			return true;
	return false;
}

/* ---- packets ---- */

/* The kernel has taken packets for others along: it shall not put together any more. */
static void ask_for_single_ones(struct udp_port *port)
{
	if (port->segments_rx)
		atomic_store_explicit(&port->net->segments_rx, false, memory_order_relaxed);
}

/* The kernel gives a packet whose index has no socket to any of the others. */
static bool is_for(const struct udp_port *port, unsigned int index)
{
	const struct udp_net *net = port->net;

	return index == port->base.index || net->takes_all ||
	       (net->any_index && index >= __atomic_load_n(&net->socket_count, __ATOMIC_RELAXED));
}

/* Hands up the next packet of the message; false if it is not for us. */
static bool next_packet(struct udp_port *port, struct weft_net_rx *packet)
{
	struct udp_rx *rx = &port->rx;
	const unsigned char *at = rx->at;
	uint32_t len = rx->packets_left == 1 ? rx->last_bytes : rx->packet_bytes;
	bool first = at == rx->pieces[rx->message - 1].iov_base;

	rx->at += rx->stride_bytes;
	rx->packets_left--;
	if (len < WEFT_NET_STEER_BYTES || !is_for(port, (unsigned int)(at[0] << 8 | at[1]))) {
		port->stats.rx_dropped++;
		if (len >= WEFT_NET_STEER_BYTES && !first)
			ask_for_single_ones(port);
		return false;
	}
	*packet = rx->packet;
	packet->data = at;
	packet->len_bytes = len;
	port->stats.rx_packets++;
	port->stats.rx_bytes += len;
	port->stats.copies++;
	port->stats.copied_bytes += len;
	return true;
}

/*
 * Another port of the net, or this one, has found packets of several ports put together: none shall be here any more. What
 * lies in the socket put together would now come up as one long packet, so it is done when nothing does, and what came in
 * that instant is lost.
 */
static void follow_net(struct udp_port *port)
{
	unsigned int lost = 0;
	int zero = 0;
	char byte;

	port->segments_rx = false;
	setsockopt(port->fd, IPPROTO_UDP, UDP_GRO, &zero, sizeof zero);
	while (lost < FORGET_MAX && recv(port->fd, &byte, sizeof byte, MSG_DONTWAIT) >= 0)
		lost++;
	port->stats.syscalls += 2 + lost;
	port->stats.rx_dropped += lost;
}

/* Whether the net wants no more packets put together, and this port has not followed it yet. */
static bool is_to_follow(const struct udp_port *port)
{
	return port->segments_rx && !atomic_load_explicit(&port->net->segments_rx, memory_order_relaxed);
}

/*
 * For how many messages to ask next time. After silence one comes, mostly: to be asked for others too would make it later. The
 * same holds while they come one at a time. Who is to follow the net asks for more than there are, to find out when there are
 * none.
 */
static unsigned int ask_next(struct udp_port *port)
{
	struct udp_rx *rx = &port->rx;

	if (is_to_follow(port))
		return UDP_RX_MESSAGES;
	if (rx->message_count == 1 && rx->asked > 1)
		rx->singles_left = SINGLE_CALLS;
	else if (!rx->message_count)
		rx->singles_left = 0;
	else if (rx->singles_left)
		rx->singles_left--;
	if (!rx->message_count || rx->singles_left)
		return 1;
	return rx->headers[rx->message_count - 1].msg_len > LONG_BYTES ? UDP_RX_LONG : UDP_RX_MESSAGES;
}

/* As recvmmsg for one, which this call brings sooner. */
static int receive_one(int fd, struct mmsghdr *header)
{
	ssize_t len = recvmsg(fd, &header->msg_hdr, MSG_DONTWAIT);

	header->msg_len = (unsigned int)len;
	return len < 0 ? -1 : 1;
}

/* Whether the next sleep will end at once if there is a packet, and comes so soon that it need not be looked for now. */
static __attribute__((noinline)) bool leaves_to_epoll(struct udp_port *port)
{
	bool is_readable = port->is_readable;

	if (port->is_about_to_sleep)
		return port->watched;
	port->is_readable = false;
	port->is_near_sleep = port->watched && weft__worker_is_between_sleeps(port->worker);
	return port->is_near_sleep && !is_readable;
}

static bool receive(struct udp_port *port)
{
	struct udp_rx *rx = &port->rx;
	int got;

	if (WEFT_UNLIKELY(port->is_near_sleep) && leaves_to_epoll(port))
		return false;
	for (unsigned int i = 0; i < rx->message_count; i++) {
		rx->headers[i].msg_hdr.msg_namelen = sizeof rx->from[i];
		rx->headers[i].msg_hdr.msg_controllen = sizeof rx->controls[i];
	}
	if (WEFT_UNLIKELY(rx->pool))
		renew_buffers(rx);
	got = rx->asked == 1 ? receive_one(port->fd, rx->headers)
			     : recvmmsg(port->fd, rx->headers, rx->asked, MSG_DONTWAIT, NULL);
	port->stats.syscalls++;
	rx->message = 0;
	rx->message_count = got > 0 ? (unsigned int)got : 0;
	if (rx->message_count < rx->asked && is_to_follow(port))
		follow_net(port);
	rx->asked = ask_next(port);
	if (got > 0 && ++port->got == UDP_AWAKE)
		weft__udp_unwatch(port);
	return got > 0;
}

unsigned int weft__udp_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	struct udp_port *port = weft__udp_port_of(base);
	struct udp_rx *rx = &port->rx;
	unsigned int count = 0;

	max = max < UDP_RX_BURST ? max : UDP_RX_BURST;
	/* What is handed up now is read until the next call: no new messages over it. */
	if (!rx->packets_left && rx->message == rx->message_count && !receive(port))
		return 0;
	while (count < max && (rx->packets_left || next_message(port)))
		count += next_packet(port, &packets[count]);
	return count;
}
