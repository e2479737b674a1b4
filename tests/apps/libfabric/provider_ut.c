/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The provider's control calls, waiting and threads. FI_PROVIDER_PATH must lead to libweft-fi.so.
 */
#include "patience.h"
#include "sides.h"
#include "suite.h"

#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define THREADS 3
#define INCREMENTS 300

/* Takes hints. */
static int ask(struct fi_info *hints)
{
	struct fi_info *info = NULL;
	int rc = fi_getinfo(API, NULL, NULL, 0, hints, &info);

	fi_freeinfo(info);
	fi_freeinfo(hints);
	return rc;
}

#define REFUSES(field, value)                           \
	do {                                            \
		struct fi_info *changed = make_hints(); \
		changed->field = (value);               \
		CU_ASSERT(ask(changed) == -FI_ENODATA); \
	} while (0)

static void getinfo_grants_only_what_is_asked_for_and_works(void)
{
	struct fi_info *hints = make_hints(), *info;

	hints->caps = FI_TAGGED | FI_SEND;
	hints->mode = FI_CONTEXT;
	hints->domain_attr->mr_mode = FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_PROV_KEY;
	MUST(fi_getinfo(API, NULL, NULL, 0, hints, &info));
	CU_ASSERT(info->caps == (FI_TAGGED | FI_SEND | FI_LOCAL_COMM) && !info->next); /* no network is set */
	CU_ASSERT(!info->mode && !info->domain_attr->mr_mode && info->src_addr && !info->dest_addr);
	CU_ASSERT(info->ep_attr->max_msg_size > UINT32_MAX && info->domain_attr->threading == FI_THREAD_DOMAIN);
	fi_freeinfo(info);
	CU_ASSERT(fi_getinfo(API, "127.0.0.1", "65536", 0, hints, &info) == -FI_ENODATA);
	fi_freeinfo(hints);
	REFUSES(ep_attr->type, FI_EP_MSG);
	REFUSES(caps, FI_MSG | FI_HMEM);
	REFUSES(caps, FI_MSG | FI_TRIGGER);
	REFUSES(addr_format, FI_SOCKADDR_IN);
	REFUSES(tx_attr->msg_order, FI_ORDER_WAR);
	REFUSES(tx_attr->op_flags, FI_COMMIT_COMPLETE);
	REFUSES(rx_attr->comp_order, FI_ORDER_SAS);
	REFUSES(ep_attr->rx_ctx_cnt, FI_SHARED_CONTEXT);
	REFUSES(domain_attr->name, strdup("other"));
}

/* As libfabric's own tests do: the server learns the client's address from its first message. */
static void a_client_finds_a_server_by_host_and_port(void)
{
	struct fi_info *hints = make_hints(), *server, *client;
	struct fid_ep *twin;
	char port[8];

	snprintf(port, sizeof port, "%d", 1 + getpid() % 65535); /* without a network, only a name */
	MUST(fi_getinfo(API, NULL, port, FI_SOURCE, hints, &server));
	MUST(fi_getinfo(API, "127.0.0.1", port, 0, hints, &client));
	fi_freeinfo(hints);
	open_side(&a, client, 0);
	CU_ASSERT(fi_av_insert(a.av, client->dest_addr, 1, NULL, 0, NULL) == 1);
	POST(fi_send(a.ep, out, 1, NULL, 0, out));
	expect(&a, out, FI_ECONNREFUSED);
	open_side(&b, server, 0);
	CU_ASSERT(fi_endpoint(b.domain, server, &twin, NULL) == -FI_EADDRINUSE);
	MUST(fi_av_remove(a.av, &(fi_addr_t){0}, 1, 0));
	CU_ASSERT(fi_av_insertsvc(a.av, "127.0.0.1", port, NULL, 0, NULL) == 1);
	MUST(fi_recv(b.ep, in, LARGE, NULL, FI_ADDR_UNSPEC, in));
	POST(fi_send(a.ep, out, LARGE, NULL, 0, out));
	CU_ASSERT(expect(&b, in, 0).len == LARGE);
	expect(&a, out, 0);
	close_sides();
}

static void a_client_reaches_a_restarted_server(void)
{
	struct fi_info *hints = make_hints(), *server, *client;
	char port[8];

	snprintf(port, sizeof port, "%d", 1 + getpid() % 65535);
	MUST(fi_getinfo(API, NULL, port, FI_SOURCE, hints, &server));
	MUST(fi_getinfo(API, "127.0.0.1", port, 0, hints, &client));
	fi_freeinfo(hints);
	open_side(&a, client, 0);
	CU_ASSERT(fi_av_insert(a.av, client->dest_addr, 1, NULL, 0, NULL) == 1);
	for (unsigned char run = 1; run <= 3; run++) {
		ssize_t rc;

		open_side(&b, fi_dupinfo(server), 0);
		MUST(fi_recv(b.ep, in, LARGE, NULL, FI_ADDR_UNSPEC, in));
		CU_ASSERT_FATAL(PATIENCE_UNTIL(progress(), fi_inject(a.ep, &run, 1, 0) == 0));
		CU_ASSERT(expect(&b, in, 0).len == 1 && in[0] == run);
		close_side(&b);
		CU_ASSERT_FATAL(PATIENCE_UNTIL(progress(), (rc = fi_inject(a.ep, NULL, 0, 0)) && rc != -FI_EAGAIN));
	}
	fi_freeinfo(server);
	close_sides();
}

static void an_address_vector_checks_and_reuses_entries(void)
{
	char names[2][FI_NAME_MAX] = {0}, text[100];
	size_t len = 1;
	fi_addr_t addrs[2];
	int errors[2];

	open_sides(make_hints(), 0);
	CU_ASSERT(fi_getname(&a.ep->fid, names[1], &len) == -FI_ETOOSMALL && len == FI_NAME_MAX);
	MUST(fi_av_lookup(a.av, PEER, names[1], &len));
	MUST(fi_av_remove(a.av, &(fi_addr_t){SELF}, 1, 0));
	CU_ASSERT(fi_av_lookup(a.av, SELF, text, &len) == -FI_EINVAL);
	CU_ASSERT(fi_av_insert(a.av, names, 2, addrs, FI_SYNC_ERR, errors) == 1);
	CU_ASSERT(addrs[0] == FI_ADDR_NOTAVAIL && errors[0] == FI_EINVAL && addrs[1] == 0 && !errors[1]);
	len = sizeof text;
	CU_ASSERT(!strncmp(fi_av_straddr(a.av, names[1], text, &len), "weft://fi-", 10) && len == strlen(text) + 1);
	close_sides();
}

static void an_event_queue_holds_what_is_written(void)
{
	struct fi_eq_entry entry = {.data = 5};
	struct fid_eq *eq;
	uint32_t event;

	open_sides(make_hints(), 0);
	MUST(fi_eq_open(a.fabric, &(struct fi_eq_attr){.flags = FI_WRITE, .wait_obj = FI_WAIT_FD}, &eq, NULL));
	CU_ASSERT(fi_eq_sread(eq, &event, &entry, sizeof entry, 1, 0) == -FI_EAGAIN);
	CU_ASSERT(fi_eq_write(eq, FI_NOTIFY, &entry, sizeof entry, 0) == sizeof entry);
	CU_ASSERT(fi_eq_read(eq, &event, &entry, sizeof entry, FI_PEEK) == sizeof entry);
	CU_ASSERT(fi_trywait(a.fabric, (struct fid *[]){&eq->fid}, 1) == -FI_EAGAIN);
	entry.data = 0;
	CU_ASSERT(fi_eq_sread(eq, &event, &entry, sizeof entry, -1, 0) == sizeof entry && entry.data == 5);
	MUST(fi_trywait(a.fabric, (struct fid *[]){&eq->fid}, 1));
	MUST(fi_close(&eq->fid));
	close_sides();
}

/* Nobody calls into the other side meanwhile, so its progress thread does the work. */
static void blocking_calls_wake_for_a_message(void)
{
	struct fi_cq_tagged_entry entry;
	struct pollfd fd = {.events = POLLIN};

	open_sides(make_hints(), 0);
	CU_ASSERT(fi_cq_sread(b.cq, &entry, 1, NULL, 2) == -FI_EAGAIN &&
		  fi_cntr_wait(b.received, 1, 2) == -FI_ETIMEDOUT);
	MUST(fi_cq_signal(b.cq));
	CU_ASSERT(fi_cq_sread(b.cq, &entry, 1, NULL, -1) == -FI_EAGAIN);
	for (int i = 0; i < 3; i++)
		MUST(fi_recv(b.ep, in, LARGE, NULL, PEER, in));
	MUST(fi_send(a.ep, out, LARGE, NULL, PEER, out));
	CU_ASSERT(fi_cq_sread(b.cq, &entry, 1, NULL, -1) == 1);
	MUST(fi_control(&b.cq->fid, FI_GETWAIT, &fd.fd));
	MUST(fi_trywait(b.fabric, (struct fid *[]){&b.cq->fid}, 1));
	CU_ASSERT(poll(&fd, 1, 0) == 0);
	MUST(fi_send(a.ep, out, LARGE, NULL, PEER, out));
	CU_ASSERT(poll(&fd, 1, 60000) == 1 && fi_trywait(b.fabric, (struct fid *[]){&b.cq->fid}, 1) == -FI_EAGAIN);
	MUST(fi_send(a.ep, out, LARGE, NULL, PEER, out));
	MUST(fi_cntr_wait(a.sent, 3, -1));
	close_sides();
}

static void *increment(void *failures)
{
	const uint64_t one = 1;

	for (int i = 0; i < INCREMENTS; i++) {
		struct fi_cq_tagged_entry entry;

		*(int *)failures += fi_atomic(a.ep, &one, 1, NULL, PEER, 0, 1, FI_UINT64, FI_SUM, NULL) != 0 ||
				    fi_cq_sread(a.cq, &entry, 1, NULL, 60000) != 1;
	}
	return NULL;
}

static void threads_share_an_endpoint(void)
{
	struct fi_info *hints = make_hints();
	int failures[THREADS] = {0};
	pthread_t threads[THREADS];
	struct fid_mr *mr;
	uint64_t sum = 0;

	hints->domain_attr->threading = FI_THREAD_SAFE;
	open_sides(hints, 0);
	MUST(fi_mr_reg(b.domain, &sum, sizeof sum, FI_REMOTE_WRITE, 0, 1, 0, &mr, NULL));
	for (int i = 0; i < THREADS; i++)
		MUST(pthread_create(&threads[i], NULL, increment, &failures[i]));
	MUST(fi_cntr_wait(b.received, (uint64_t)THREADS * INCREMENTS, 60000));
	for (int i = 0; i < THREADS; i++)
		CU_ASSERT(pthread_join(threads[i], NULL) == 0 && !failures[i]);
	CU_ASSERT(sum == (uint64_t)THREADS * INCREMENTS);
	MUST(fi_close(&mr->fid));
	close_sides();
}

#define LISTED(name) SUITE_CASE(name),

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(getinfo_grants_only_what_is_asked_for_and_works),
						  SUITE_CASE(a_client_finds_a_server_by_host_and_port),
						  SUITE_CASE(a_client_reaches_a_restarted_server),
						  SUITE_CASE(an_address_vector_checks_and_reuses_entries),
						  SUITE_CASE(an_event_queue_holds_what_is_written),
						  SUITE_CASE(blocking_calls_wake_for_a_message),
						  SUITE_CASE(threads_share_an_endpoint),
						  MESSAGE_CASES(LISTED) RMA_CASES(LISTED)};

	return suite_main("provider", cases, SUITE_COUNT(cases), argc, argv);
}
