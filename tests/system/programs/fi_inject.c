/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A child injects a burst of messages and calls _exit. Its parent prints how many it has received.
 * With "close", the child stops itself after one message, and the parent injects all that it can and closes its endpoint.
 */
#include <rdma/fi_cm.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define BURST 40

static struct fid_ep *ep;
static struct fid_cq *cq;

/* Opens an endpoint, and exchanges addresses over fd. The peer is address 0. */
static void open_endpoint(int fd)
{
	struct fi_info *hints = fi_allocinfo(), *info;
	struct fid_fabric *fabric;
	struct fid_domain *domain;
	struct fid_av *av;
	char name[FI_NAME_MAX];
	size_t len = sizeof name;

	hints->caps = FI_MSG;
	hints->fabric_attr->prov_name = strdup("weft");
	if (fi_getinfo(FI_VERSION(1, 17), NULL, NULL, 0, hints, &info) || fi_fabric(info->fabric_attr, &fabric, NULL) ||
	    fi_domain(fabric, info, &domain, NULL) ||
	    fi_av_open(domain, &(struct fi_av_attr){.type = FI_AV_TABLE}, &av, NULL) ||
	    fi_cq_open(domain, &(struct fi_cq_attr){.wait_obj = FI_WAIT_UNSPEC}, &cq, NULL) ||
	    fi_endpoint(domain, info, &ep, NULL) || fi_ep_bind(ep, &av->fid, 0) ||
	    fi_ep_bind(ep, &cq->fid, FI_TRANSMIT | FI_RECV) || fi_enable(ep) || fi_getname(&ep->fid, name, &len) ||
	    write(fd, name, len) < 0 || read(fd, name, len) < 0 || fi_av_insert(av, name, 1, NULL, 0, NULL) != 1)
		_exit(2);
}

static _Noreturn void inject_and_exit(void)
{
	for (int sent = 0; sent < BURST;) {
		ssize_t rc = fi_inject(ep, NULL, 0, 0);

		if (rc && rc != -FI_EAGAIN)
			_exit(2);
		sent += !rc;
	}
	_exit(0);
}

static int close_with_stopped_peer(pid_t child)
{
	struct fi_cq_entry entry;

	if (!child)
		return fi_recv(ep, NULL, 0, NULL, FI_ADDR_UNSPEC, NULL) || fi_cq_sread(cq, &entry, 1, NULL, -1) != 1 ||
		       raise(SIGSTOP);
	while (fi_inject(ep, NULL, 0, 0) == -FI_EAGAIN)
		fi_cq_sread(cq, &entry, 1, NULL, 1);
	waitpid(child, NULL, WUNTRACED);
	while (fi_inject(ep, NULL, 0, 0) == 0)
		continue;
	return fi_close(&ep->fid) || kill(child, SIGKILL);
}

int main(int argc, char **argv)
{
	struct fi_cq_entry entry;
	int fds[2], count = 0;
	pid_t child;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, fds) < 0 || (child = fork()) < 0)
		return 2;
	open_endpoint(fds[!child]);
	if (argc > 1 && strcmp(argv[1], "close") == 0)
		return close_with_stopped_peer(child);
	if (!child)
		inject_and_exit();
	while (count < BURST && fi_recv(ep, NULL, 0, NULL, FI_ADDR_UNSPEC, NULL) == 0 &&
	       fi_cq_sread(cq, &entry, 1, NULL, 30000) == 1)
		count++;
	printf("received %d\n", count);
	fflush(stdout);
	_exit(0);
}
