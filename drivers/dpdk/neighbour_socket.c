/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ARP, neighbour discovery and ping on an isolated port. mlx5 can neither match an ARP target nor duplicate a frame, so a flow rule
 * would take the kernel's ARP too. The runner reads copies from a packet socket on the kernel's interface, and answers there.
 */
#include "dpdk/dpdk.h"

#include <linux/filter.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>
#include <weft/errors.h>
#include <weft/os.h>

#define FRAME_BYTES 10240u /* covers a ping of the largest MTU */

/* The requester retransmits if the reply is lost. */
static void send_frame(const struct dpdk_net *net, uint8_t *bytes, uint32_t len)
{
	uint8_t tag[4];
	struct iovec parts[] = {{bytes, ETHER_TYPE},
				{tag, net->device.vlan ? sizeof tag : 0},
				{bytes + ETHER_TYPE, len - ETHER_TYPE}};

	weft__put16(tag, ETH_P_8021Q);
	weft__put16(tag + 2, net->device.vlan);
	(void)sendmsg(net->neighbour_socket.fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = RTE_DIM(parts)}, 0);
}

static void receive(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct dpdk_net *net = user;
	uint8_t bytes[FRAME_BYTES];
	struct eth_frame frame;
	ssize_t len;

	(void)events;
	for (unsigned int i = 0; i < DPDK_BURST && (len = recv(watch->fd, bytes, sizeof bytes, 0)) >= 0; i++) {
		uint32_t echo_bytes = weft__frame_echo_bytes(bytes, (uint32_t)len, &net->own);

		if (echo_bytes) {
			weft__frame_echo_reply(bytes, echo_bytes);
			send_frame(net, bytes, echo_bytes);
			continue;
		}
		weft__eth_frame_read(bytes, (uint32_t)len, &net->own, 0, &frame);
		if (frame.kind == FRAME_QUESTION || frame.kind == FRAME_ANSWER)
			weft__neighbours_hear(&net->neighbours, &frame.from, frame.kind == FRAME_QUESTION,
					      weft_clock_now(weft_worker_clock(net->runner)));
		if (frame.kind == FRAME_QUESTION)
			send_frame(net, bytes, weft__frame_write_answer(bytes, &net->own, &frame.from));
	}
}

/* ARP, ICMP and ICMPv6 of our VLAN. The kernel has moved the tag out of the frame, and leaves a stale one where there is none. */
static int attach_filter(int fd, uint16_t vlan)
{
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (uint32_t)(SKF_AD_OFF + SKF_AD_VLAN_TAG_PRESENT)),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 2, 0),
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (uint32_t)(SKF_AD_OFF + SKF_AD_VLAN_TAG)),
		BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xfff),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, vlan, 0, 9),
		BPF_STMT(BPF_LD | BPF_H | BPF_ABS, ETHER_TYPE),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, TYPE_ARP, 6, 0),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, TYPE_V4, 0, 2),
		BPF_STMT(BPF_LD | BPF_B | BPF_ABS, FRAME_ETHER_BYTES + V4_PROTOCOL),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PROTOCOL_ICMP, 3, 4),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, TYPE_V6, 0, 3),
		BPF_STMT(BPF_LD | BPF_B | BPF_ABS, FRAME_ETHER_BYTES + V6_NEXT),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PROTOCOL_ICMP6, 0, 1),
		BPF_STMT(BPF_RET | BPF_K, FRAME_BYTES),
		BPF_STMT(BPF_RET | BPF_K, 0),
	};
	struct sock_fprog program = {.len = RTE_DIM(code), .filter = code};

	return setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program);
}

static bool set_up(const struct dpdk_net *net, int fd)
{
	int interface = (int)net->device.interface, on = 1;
	struct sockaddr_ll at = {.sll_family = AF_PACKET, .sll_protocol = htobe16(ETH_P_ALL), .sll_ifindex = interface};
	struct packet_mreq groups = {.mr_ifindex = interface, .mr_type = PACKET_MR_ALLMULTI};

	/* Spares the kernel a copy of each frame that it sends; older kernels do without. */
	(void)setsockopt(fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, &on, sizeof on);
	if (net->own.host.version == 6 && setsockopt(fd, SOL_PACKET, PACKET_ADD_MEMBERSHIP, &groups, sizeof groups) < 0)
		return false;
	return attach_filter(fd, net->device.vlan) == 0 && bind(fd, (struct sockaddr *)&at, sizeof at) == 0;
}

int weft__dpdk_neighbour_socket_open(struct dpdk_net *net)
{
	int fd = WEFT_CLOSE_ON_FORK(socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)), rc;

	net->neighbour_socket = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = receive, .user = net};
	if (fd >= 0 && set_up(net, fd))
		rc = weft_worker_add_fd(net->runner, &net->neighbour_socket);
	else
		rc = weft_set_error(
			weft_error_from_errno(errno),
			"dpdk device \"%.120s\" gets no packet socket for ARP: %s; it needs CAP_NET_RAW, and "
			"AF_PACKET in a unit's RestrictAddressFamilies=",
			net->spec.device, strerror(errno));
	if (rc == 0)
		return 0;
	if (fd >= 0)
		close(fd);
	net->neighbour_socket.ready = NULL;
	return rc;
}

void weft__dpdk_neighbour_socket_close(struct dpdk_net *net)
{
	if (!net->neighbour_socket.ready)
		return;
	weft_worker_remove_fd(net->runner, &net->neighbour_socket);
	close(net->neighbour_socket.fd);
	net->neighbour_socket.ready = NULL;
}
