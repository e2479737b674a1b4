/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A source in virtual time, with one blob of one chunk. The test decides when the network takes and delivers messages.
 */
#include "suite.h"
#include "transfer/fetch.h"

#include <CUnit/Basic.h>

#define MEMBER 1
#define REQUESTS (SCHEDULER_SOURCE_WINDOW + 2) /* tagged from 0; the last two wait for room in the stripe */
#define SECOND_NS (1000 * TRANSFER_MS)
#define STALL_SECONDS (SCHEDULER_STALL_NS / SECOND_NS)

static struct weft_cache_cluster cluster;
static struct weft_send_opts sends[REQUESTS];
static unsigned int keepalives[REQUESTS], window, sent_count, ended_count, report_count;
static uint64_t now_ns;

static void end_send(int status)
{
	const struct weft_send_opts *send = &sends[ended_count++];

	send->done(NULL, status, send->user);
}

static void count_message(const void *data, size_t len_bytes)
{
	struct weft__transfer_message message;

	if (!weft__transfer_decode(data, len_bytes, &message))
		return;
	if (message.type == TRANSFER_REPORT) {
		CU_ASSERT_EQUAL(message.tag, report_count);
		report_count++;
	} else if (message.status == -WEFT_EAGAIN) {
		keepalives[message.tag]++;
	}
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__typeof__(weft__holder_acquire) __wrap_weft__holder_acquire;
__typeof__(weft__holder_check_not_removed) __wrap_weft__holder_check_not_removed;
__typeof__(weft__holder_release) __wrap_weft__holder_release;
__typeof__(weft__holder_stats) __wrap_weft__holder_stats;
__typeof__(weft__holder_transfer_stats) __wrap_weft__holder_transfer_stats;
__typeof__(weft_mesh_find) __wrap_weft_mesh_find;
__typeof__(weft_mesh_send) __wrap_weft_mesh_send;
__typeof__(weft_send_more) __wrap_weft_send_more;
__typeof__(weft_sender_abort_peer) __wrap_weft_sender_abort_peer;
__typeof__(weft_sender_close) __wrap_weft_sender_close;
__typeof__(weft_sender_open) __wrap_weft_sender_open;
__typeof__(weft_sendv) __wrap_weft_sendv;
__typeof__(weft_work_post) __wrap_weft_work_post;
__typeof__(weft_worker_now) __wrap_weft_worker_now;

int __wrap_weft__holder_acquire(struct weft_cache_holder *holder, const struct weft_blob_id *id, uint32_t uid,
				struct cache_ref **out)
{
	static uint8_t data[CACHE_SMALL_BYTES];
	static struct cache_ref blob = {.data = data, .size_bytes = sizeof data};

	(void)holder, (void)id, (void)uid;
	*out = &blob;
	return 0;
}

int __wrap_weft__holder_check_not_removed(struct weft_cache_holder *holder, const struct weft_blob_id *id)
{
	(void)holder, (void)id;
	return 0;
}

void __wrap_weft__holder_release(struct cache_ref *blob)
{
	(void)blob;
}

struct weft_cache_stats *__wrap_weft__holder_stats(struct weft_cache_holder *holder)
{
	static struct weft_cache_stats stats;

	(void)holder;
	return &stats;
}

struct cache_transfer_stats *__wrap_weft__holder_transfer_stats(struct weft_cache_holder *holder)
{
	static struct cache_transfer_stats stats;

	(void)holder;
	return &stats;
}

bool __wrap_weft_mesh_find(const struct weft_mesh *mesh, uint64_t member, weft_overlay_member_fn *visit, void *user)
{
	(void)mesh;
	visit(&(struct weft_overlay_member){.id = member, .name = "peer", .addresses = "", .state = WEFT_OVERLAY_ALIVE},
	      user);
	return true;
}

int __wrap_weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			  size_t len_bytes)
{
	(void)mesh, (void)member, (void)service;
	if (!window)
		return -WEFT_EAGAIN;
	window--;
	count_message(data, len_bytes);
	return 0;
}

int __wrap_weft_send_more(struct weft_sender *sender, const void *data, size_t len_bytes)
{
	(void)sender;
	count_message(data, len_bytes);
	return 0;
}

void __wrap_weft_sender_abort_peer(struct weft_sender *sender)
{
	(void)sender;
	while (ended_count < sent_count)
		end_send(-WEFT_EPEERRESET);
}

/* As with loans over verbs, this ends no send. */
void __wrap_weft_sender_close(struct weft_sender **sender)
{
	*sender = NULL;
}

int __wrap_weft_sender_open(struct weft_worker *worker, struct weft_channel *channel, const char *peer,
			    const struct weft_sender_opts *opts, struct weft_sender **out)
{
	(void)worker, (void)channel, (void)peer, (void)opts;
	*out = (void *)&cluster;
	return 0;
}

int __wrap_weft_sendv(struct weft_sender *sender, const struct iovec *iov, unsigned int iov_count,
		      const struct weft_send_opts *opts)
{
	(void)sender, (void)iov, (void)iov_count;
	sends[sent_count++] = *opts;
	return 0;
}

void __wrap_weft_work_post(struct weft_worker *worker, struct weft_work_item *item, unsigned int events)
{
	(void)worker;
	if (item != &cluster.step)
		item->run(item, events);
}

uint64_t __wrap_weft_worker_now(const struct weft_worker *worker)
{
	(void)worker;
	return now_ns;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void begin(bool is_relayed)
{
	cluster = (struct weft_cache_cluster){.holder = (void *)&cluster, .data_worker_count = 1};
	weft_list_init(&cluster.peers);
	weft_list_init(&cluster.groups);
	weft_list_init(&cluster.queued);
	weft_list_init(&cluster.sending);
	weft_list_init(&cluster.backlog);
	weft_list_init(&cluster.features);
	window = sent_count = ended_count = report_count = 0;
	for (uint64_t tag = 0; tag < REQUESTS; tag++)
		weft__serve_on_request(&cluster,
				       &(struct weft__transfer_message){.number = 1, .tag = tag, .members = {MEMBER}},
				       true, is_relayed);
	weft__serve_step(&cluster);
}

static void end(void)
{
	weft__peers_close(&cluster);
	weft__serve_close(&cluster);
	weft__backlog_close(&cluster);
	while (ended_count < sent_count)
		end_send(-WEFT_ECLOSED);
}

/* Returns how many requests get a keepalive in the last of these seconds. */
static unsigned int run_for(uint64_t seconds)
{
	unsigned int count = 0;

	while (seconds--) {
		memset(keepalives, 0, sizeof keepalives);
		now_ns += SECOND_NS;
		weft__backlog_flush(&cluster);
		weft__serve_step(&cluster);
	}
	for (unsigned int i = 0; i < REQUESTS; i++)
		count += keepalives[i] > 0;
	return count;
}

static void keepalives_go_before_relayed_fragments(void)
{
	begin(true);
	window = REQUESTS;
	CU_ASSERT_EQUAL(run_for(1), REQUESTS);
	end();
}

static void reports_wait_in_order_while_relayed_fragments_fill_the_window(void)
{
	begin(true);
	cluster.is_draining = true; /* so that a push needs no holder */
	weft__push_receive(&cluster, MEMBER, &(struct weft__transfer_message){.tag = 0});
	window = 2;
	weft__push_receive(&cluster, MEMBER, &(struct weft__transfer_message){.tag = 1});
	run_for(1);
	CU_ASSERT_EQUAL(report_count, 2);
	end();
}

static void keepalives_stop_while_the_stream_completes_nothing(void)
{
	begin(false);
	CU_ASSERT_EQUAL(run_for(STALL_SECONDS - 1), REQUESTS);
	CU_ASSERT_EQUAL(run_for(1), 0);
	end_send(0);
	CU_ASSERT_EQUAL(run_for(STALL_SECONDS - 1), REQUESTS - 1);
	CU_ASSERT_EQUAL(run_for(2), 0);
	end();
}

static void the_death_of_a_member_frees_its_pieces_in_flight(void)
{
	begin(false);
	weft__peers_abort(&cluster, MEMBER);
	CU_ASSERT_EQUAL(cluster.sending_count, SCHEDULER_SOURCE_WINDOW); /* the caller may be in a link's callback */
	weft__peers_step(&cluster);
	CU_ASSERT_EQUAL(cluster.sending_count, 0);
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(keepalives_go_before_relayed_fragments),
		SUITE_CASE(reports_wait_in_order_while_relayed_fragments_fill_the_window),
		SUITE_CASE(keepalives_stop_while_the_stream_completes_nothing),
		SUITE_CASE(the_death_of_a_member_frees_its_pieces_in_flight),
	};

	return suite_main("cache_serve", cases, SUITE_COUNT(cases), argc, argv);
}
