/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For LD_PRELOAD: a RoCE v2 device on eth1 that has only UD queue pairs, each of which is a UDP socket. server_helpers.py sets its
 * faults and reads its counters, in the file $RDMA_DEVICE. The device exists while the FIFO $RDMA_DEVICE.events does, and has been
 * reset when that loses its writer. It aborts a process that mixes the objects of two contexts, or closes one that still has some.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <infiniband/verbs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <unistd.h>

#undef ibv_query_port
#undef ibv_reg_mr

#define DEPTH 8192
#define RUNNER_DEPTH 64 /* of the send queue that carries only handshakes */
#define GRH_BYTES 40
#define ROCE_HEADER_BYTES 96

/* As FIELDS in server_helpers.py. */
struct shared {
	_Atomic long resets, drops_all, unresolved_host, drops_data, gid_index, max_region_bytes;
	_Atomic long opens, contexts, handles, resolving, received_bytes, marked_bytes, longest_bytes;
};

struct context {
	struct ibv_context base;
	long resets;
	uint32_t key; /* of all its memory regions */
	_Atomic int object_count;
};

struct header {
	uint32_t key, immediate, traffic_class;
};

/* The completed sends of a queue pair, or its posted receives. */
struct cq {
	struct ibv_cq base;
	struct qp *receiver;
	size_t first, end;
	uint64_t ids[DEPTH];
	struct ibv_sge buffers[DEPTH];
};

struct qp {
	struct ibv_qp base;
	int fd;
	uint32_t key, mtu_bytes;
};

struct ah {
	struct ibv_ah base;
	struct ibv_global_route route;
};

static struct ibv_device the_device = {.node_type = IBV_NODE_CA, .transport_type = IBV_TRANSPORT_IB, .name = "model0"};
static struct shared *shared;

__attribute__((constructor)) static void map_shared(void)
{
	const char *path = getenv("RDMA_DEVICE") ?: "";
	int fd = open(path, O_RDWR | O_CLOEXEC);

	shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	assert(shared != MAP_FAILED);
	close(fd);
	(void)snprintf(the_device.dev_path, sizeof the_device.dev_path, "%s.events", path);
}

static struct ifreq query_interface(unsigned long what)
{
	struct ifreq request = {.ifr_name = "eth1"};
	int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);

	(void)ioctl(fd, what, &request);
	close(fd);
	return request;
}

static struct sockaddr_in own_address(void)
{
	struct ifreq request = query_interface(SIOCGIFADDR);
	struct sockaddr_in address;

	memcpy(&address, &request.ifr_addr, sizeof address);
	return address;
}

static enum ibv_mtu active_mtu(void)
{
	int room_bytes = query_interface(SIOCGIFMTU).ifr_mtu - ROCE_HEADER_BYTES;
	enum ibv_mtu mtu = IBV_MTU_4096;

	while (mtu > IBV_MTU_256 && 128 << mtu > room_bytes)
		mtu--;
	return mtu;
}

static int error_of(struct ibv_context *context)
{
	return ((struct context *)context)->resets == shared->resets ? 0 : (errno = EIO);
}

/* Each object of libibverbs begins with its context. */
static void *object_new(struct ibv_context *context, size_t size)
{
	struct ibv_context **object = error_of(context) ? NULL : calloc(1, size);

	if (object) {
		*object = context;
		((struct context *)context)->object_count++;
	}
	return object;
}

static int object_free(void *object)
{
	(*(struct context **)object)->object_count--;
	free(object);
	return 0;
}

/* ---- the data path ---- */

static void send_packet(struct qp *qp, const struct ibv_send_wr *request)
{
	const struct ah *ah = (struct ah *)request->wr.ud.ah;
	struct header header = {request->wr.ud.remote_qkey, request->imm_data, ah->route.traffic_class};
	struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(request->wr.ud.remote_qpn)};
	struct iovec pieces[3] = {{&header, sizeof header}};
	struct msghdr message = {.msg_name = &to, .msg_namelen = sizeof to, .msg_iov = pieces, .msg_iovlen = 3};

	assert(ah->base.context == qp->base.context && request->num_sge <= 2);
	memcpy(&to.sin_addr, ah->route.dgid.raw + 12, sizeof to.sin_addr);
	for (int i = 0; i < request->num_sge; i++) {
		assert(request->sg_list[i].lkey == ((struct context *)qp->base.context)->key);
		pieces[1 + i] = (struct iovec){(void *)request->sg_list[i].addr, request->sg_list[i].length};
	}
	if (ah->route.sgid_index != shared->gid_index || (shared->drops_data && qp->base.send_cq->cqe > RUNNER_DEPTH))
		return;
	if (!shared->drops_all && pieces[1].iov_len + pieces[2].iov_len <= qp->mtu_bytes)
		(void)sendmsg(qp->fd, &message, 0);
}

static int post_send(struct ibv_qp *qp, struct ibv_send_wr *request, struct ibv_send_wr **bad)
{
	struct cq *cq = (struct cq *)qp->send_cq;

	(void)bad;
	for (; request && !error_of(qp->context); request = request->next) {
		send_packet((struct qp *)qp, request);
		if (request->send_flags & IBV_SEND_SIGNALED)
			cq->ids[cq->end++ % DEPTH] = request->wr_id;
	}
	return 0;
}

static int post_recv(struct ibv_qp *qp, struct ibv_recv_wr *request, struct ibv_recv_wr **bad)
{
	struct cq *cq = (struct cq *)qp->recv_cq;

	(void)bad;
	for (; request; request = request->next) {
		assert(cq->end - cq->first < (size_t)cq->base.cqe);
		cq->buffers[cq->end % DEPTH] = *request->sg_list;
		cq->ids[cq->end++ % DEPTH] = request->wr_id;
	}
	return 0;
}

static bool receive_packet(const struct qp *qp, const struct ibv_sge *buffer, struct ibv_wc *done)
{
	unsigned char *grh = (unsigned char *)buffer->addr;
	struct sockaddr_in from = {0};
	struct header header = {0};
	struct iovec pieces[] = {{&header, sizeof header}, {grh + GRH_BYTES, buffer->length - GRH_BYTES}};
	struct msghdr message = {.msg_name = &from, .msg_namelen = sizeof from, .msg_iov = pieces, .msg_iovlen = 2};
	long len;

	do {
		len = recvmsg(qp->fd, &message, 0) - (long)sizeof header;
		if (len < 0)
			return false;
	} while (header.key != qp->key || message.msg_flags & MSG_TRUNC || shared->drops_all ||
		 error_of(qp->base.context));
	grh[20] = 0x45; /* its second half is an IPv4 header */
	grh[21] = header.traffic_class;
	memcpy(grh + 32, &from.sin_addr, sizeof from.sin_addr);
	done->byte_len = GRH_BYTES + len;
	done->imm_data = header.immediate;
	done->wc_flags = IBV_WC_GRH | IBV_WC_WITH_IMM;
	shared->received_bytes += len;
	shared->marked_bytes += header.traffic_class >> 2 ? len : 0;
	if (len > shared->longest_bytes)
		shared->longest_bytes = len;
	return true;
}

static int poll_cq(struct ibv_cq *base, int max, struct ibv_wc *done)
{
	struct cq *cq = (struct cq *)base;
	int count = 0;

	for (; count < max && cq->first < cq->end; count++, cq->first++) {
		done[count] = (struct ibv_wc){.wr_id = cq->ids[cq->first % DEPTH]};
		if (cq->receiver && !receive_packet(cq->receiver, &cq->buffers[cq->first % DEPTH], &done[count]))
			break;
	}
	return count;
}

static int req_notify_cq(struct ibv_cq *cq, int solicited_only)
{
	(void)solicited_only;
	return epoll_ctl(cq->channel->fd, EPOLL_CTL_MOD, ((struct cq *)cq)->receiver->fd,
			 &(struct epoll_event){.events = EPOLLIN | EPOLLONESHOT, .data.ptr = cq});
}

int ibv_get_cq_event(struct ibv_comp_channel *channel, struct ibv_cq **cq, void **cq_context)
{
	struct epoll_event event;

	if (epoll_wait(channel->fd, &event, 1, 0) != 1)
		return -1;
	*cq = event.data.ptr;
	*cq_context = NULL;
	return 0;
}

void ibv_ack_cq_events(struct ibv_cq *cq, unsigned int nevents)
{
	(void)cq, (void)nevents;
}

/* ---- the device ---- */

struct ibv_device **ibv_get_device_list(int *num_devices)
{
	static struct ibv_device *all[] = {&the_device, NULL};

	*num_devices = access(the_device.dev_path, F_OK) == 0;
	return all + !*num_devices;
}

void ibv_free_device_list(struct ibv_device **list)
{
	(void)list;
}

struct ibv_context *ibv_open_device(struct ibv_device *device)
{
	long resets = shared->resets;
	int fd = open(device->dev_path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct context *context = fd < 0 ? NULL : calloc(1, sizeof *context);

	if (!context)
		return NULL;
	context->base = (struct ibv_context){.device = device,
					     .cmd_fd = fd,
					     .async_fd = fd,
					     .ops = {.post_send = post_send,
						     .post_recv = post_recv,
						     .poll_cq = poll_cq,
						     .req_notify_cq = req_notify_cq}};
	context->resets = resets;
	context->key = ++shared->opens;
	shared->contexts++;
	return &context->base;
}

int ibv_close_device(struct ibv_context *context)
{
	assert(!((struct context *)context)->object_count);
	close(context->async_fd);
	free(context);
	shared->contexts--;
	return 0;
}

int ibv_get_async_event(struct ibv_context *context, struct ibv_async_event *event)
{
	(void)event;
	errno = error_of(context) ?: EAGAIN;
	return -1;
}

int ibv_query_device(struct ibv_context *context, struct ibv_device_attr *device_attr)
{
	*device_attr = (struct ibv_device_attr){.vendor_id = 0x2c9,
						.vendor_part_id = 4125,
						.phys_port_cnt = 1,
						.max_sge = 2,
						.max_qp_wr = DEPTH,
						.max_cqe = DEPTH};
	return error_of(context);
}

int ibv_query_port(struct ibv_context *context, uint8_t port_num, struct _compat_ibv_port_attr *port_attr)
{
	(void)port_num;
	*(struct ibv_port_attr *)port_attr = (struct ibv_port_attr){.state = IBV_PORT_ACTIVE,
								    .active_mtu = active_mtu(),
								    .gid_tbl_len = 4,
								    .link_layer = IBV_LINK_LAYER_ETHERNET};
	return error_of(context);
}

int _ibv_query_gid_ex(struct ibv_context *context, uint32_t port_num, uint32_t gid_index, struct ibv_gid_entry *entry,
		      uint32_t flags, size_t entry_size)
{
	struct in_addr ip = own_address().sin_addr;

	(void)port_num, (void)flags, (void)entry_size;
	*entry = (struct ibv_gid_entry){.gid.raw = {[10] = 0xff, 0xff}, .gid_type = IBV_GID_TYPE_ROCE_V2};
	memcpy(entry->gid.raw + 12, &ip, sizeof ip);
	return error_of(context) ?: ip.s_addr && gid_index == shared->gid_index ? 0 : ENODATA;
}

/* ---- its objects ---- */

struct ibv_pd *ibv_alloc_pd(struct ibv_context *context)
{
	return object_new(context, sizeof(struct ibv_pd));
}

int ibv_dealloc_pd(struct ibv_pd *pd)
{
	return object_free(pd);
}

struct ibv_mr *ibv_reg_mr_iova2(struct ibv_pd *pd, void *addr, size_t length, uint64_t iova, unsigned int access)
{
	struct ibv_mr *mr;

	(void)addr, (void)iova, (void)access;
	if (shared->max_region_bytes && (long)length > shared->max_region_bytes) {
		errno = ENOMEM;
		return NULL;
	}
	mr = object_new(pd->context, sizeof *mr);
	if (mr)
		mr->lkey = ((struct context *)pd->context)->key;
	return mr;
}

int ibv_dereg_mr(struct ibv_mr *mr)
{
	return object_free(mr);
}

struct ibv_comp_channel *ibv_create_comp_channel(struct ibv_context *context)
{
	struct ibv_comp_channel *channel = object_new(context, sizeof *channel);

	if (channel)
		channel->fd = epoll_create1(EPOLL_CLOEXEC);
	return channel;
}

int ibv_destroy_comp_channel(struct ibv_comp_channel *channel)
{
	close(channel->fd);
	return object_free(channel);
}

struct ibv_cq *ibv_create_cq(struct ibv_context *context, int cqe, void *cq_context, struct ibv_comp_channel *channel,
			     int comp_vector)
{
	struct ibv_cq *cq = object_new(context, sizeof(struct cq));

	(void)cq_context, (void)comp_vector;
	assert(cqe <= DEPTH);
	if (cq)
		*cq = (struct ibv_cq){.context = context, .channel = channel, .cqe = cqe};
	return cq;
}

int ibv_destroy_cq(struct ibv_cq *cq)
{
	return object_free(cq);
}

struct ibv_qp *ibv_create_qp(struct ibv_pd *pd, struct ibv_qp_init_attr *qp_init_attr)
{
	struct qp *qp = object_new(pd->context, sizeof *qp);
	struct sockaddr_in address = {.sin_family = AF_INET};

	if (!qp)
		return NULL;
	qp->fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	qp->mtu_bytes = 128u << active_mtu();
	(void)setsockopt(qp->fd, SOL_SOCKET, SO_RCVBUF, &(int){4 << 20}, sizeof(int));
	if (bind(qp->fd, (struct sockaddr *)&address, sizeof address) < 0 ||
	    getsockname(qp->fd, (struct sockaddr *)&address, &(socklen_t){sizeof address}) < 0 ||
	    epoll_ctl(qp_init_attr->recv_cq->channel->fd, EPOLL_CTL_ADD, qp->fd, &(struct epoll_event){0}) < 0)
		abort();
	qp->base.qp_num = ntohs(address.sin_port);
	qp->base.send_cq = qp_init_attr->send_cq;
	qp->base.recv_cq = qp_init_attr->recv_cq;
	((struct cq *)qp->base.recv_cq)->receiver = qp;
	return &qp->base;
}

int ibv_modify_qp(struct ibv_qp *qp, struct ibv_qp_attr *attr, int attr_mask)
{
	struct cq *receives = (struct cq *)qp->recv_cq;

	if (error_of(qp->context))
		return EIO;
	if (attr_mask & IBV_QP_QKEY)
		((struct qp *)qp)->key = attr->qkey;
	qp->state = attr->qp_state;
	if (qp->state == IBV_QPS_RESET || qp->state == IBV_QPS_ERR)
		receives->first = receives->end;
	return 0;
}

int ibv_destroy_qp(struct ibv_qp *qp)
{
	close(((struct qp *)qp)->fd);
	return object_free(qp);
}

/* Linux waits for ARP here. The model waits for as long as the test says, for the address that ends in unresolved_host. */
struct ibv_ah *ibv_create_ah(struct ibv_pd *pd, struct ibv_ah_attr *attr)
{
	struct ah *ah;

	while (attr->grh.dgid.raw[15] == shared->unresolved_host) {
		shared->resolving = true;
		usleep(10000);
	}
	ah = object_new(pd->context, sizeof *ah);
	if (!ah)
		return NULL;
	ah->route = attr->grh;
	shared->handles++;
	return &ah->base;
}

int ibv_destroy_ah(struct ibv_ah *ah)
{
	shared->handles--;
	return object_free(ah);
}
