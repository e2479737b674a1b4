/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two bridges with data workers on threads of their own, and a session at each. All else runs on the main thread.
 */
#include "fault.h"
#include "patience.h"
#include "suite.h"
#include "topic/bridge.h"

#include <CUnit/CUnit.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/mesh.h>
#include <weft/os.h>
#include <weft/topic.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), condition))
#define WORKERS 2u
#define STREAMS 4u

static struct member {
	struct weft_node *node, *session_node;
	struct weft_mesh *mesh;
	struct weft_topic_bridge *bridge;
	struct weft_topics *topics;
	struct weft_worker *workers[WORKERS];
	pthread_t threads[WORKERS];
	unsigned int worker_count;
} members[2];
static struct weft_publisher *publishers[STREAMS];
static uint64_t sent[STREAMS], received[STREAMS];
static struct weft_topics_opts opts;
static sem_t attached, resumed;
static bool are_all_small;

static _Thread_local bool is_data_worker;
static _Atomic unsigned int locks; /* of the data workers */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
int __real_pthread_mutex_lock(pthread_mutex_t *mutex), __wrap_pthread_mutex_lock(pthread_mutex_t *mutex);

int __wrap_pthread_mutex_lock(pthread_mutex_t *mutex)
{
	locks += is_data_worker;
	return __real_pthread_mutex_lock(mutex);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void turn(void)
{
	for (struct member *member = members; member < members + 2; member++) {
		weft_worker_poll(weft_node_worker(member->node, 0));
		weft_worker_poll(weft_node_worker(member->session_node, 0));
	}
}

static void *run_worker(void *argument)
{
	struct member *member = argument;
	struct weft_worker **worker = &member->workers[member->worker_count];
	char name[16];

	snprintf(name, sizeof name, "data%u", member->worker_count);
	WEFT_ASSERT(weft_attach(member->node, name, worker) == 0);
	sem_post(&attached);
	is_data_worker = true;
	weft_worker_run(*worker);
	return NULL;
}

static int open_bridge(struct member *member, struct weft_worker *const *workers, unsigned int count)
{
	struct weft_topics_opts own = opts;

	own.data_workers = workers;
	own.data_worker_count = count;
	return weft_topic_bridge_open(member->node, weft_node_worker(member->node, 0), member->mesh, &own,
				      &member->bridge);
}

static void open_member(struct member *member, unsigned int worker_count)
{
	struct weft_topics_opts own = opts;
	struct weft_node_opts node_opts;

	*member = (struct member){0};
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	node_opts.linger_ns = 1;
	node_opts.idle = WEFT_IDLE_BLOCK;
	OK(weft_node_open(&node_opts, &member->node));
	OK(weft_node_open(&node_opts, &member->session_node));
	OK(weft_mesh_open(member->node, weft_node_worker(member->node, 0), NULL, &member->mesh));
	for (; member->worker_count < worker_count; member->worker_count++) {
		OK(weft_thread_start(run_worker, member, 0, &member->threads[member->worker_count]));
		while (sem_wait(&attached) < 0)
			continue;
	}
	OK(open_bridge(member, member->workers, worker_count));
	own.member = weft_node_name(member->node);
	OK(weft_topics_open(member->session_node, weft_node_worker(member->session_node, 0), &own, &member->topics));
}

static void close_members(void)
{
	for (struct member *member = members; member < members + 2; member++) {
		weft_topic_bridge_close(&member->bridge);
		weft_topics_close(&member->topics);
		weft_mesh_close(&member->mesh);
		for (unsigned int i = 0; i < member->worker_count; i++) {
			weft_worker_stop(member->workers[i]);
			pthread_join(member->threads[i], NULL);
			weft_detach(member->node, &member->workers[i]);
		}
		weft_node_close(&member->session_node);
		weft_node_close(&member->node);
	}
}

static size_t length_of(uint64_t sequence)
{
	return sequence % 250 || are_all_small ? sequence % 100 + 1 : 100000;
}

static void on_message(const struct weft_topic_message *message, void *user)
{
	const uint8_t *bytes = message->data;

	(void)user;
	CU_ASSERT_FATAL(!message->missed && message->sequence == ++received[message->topic[2] - '0']);
	CU_ASSERT((uintptr_t)bytes % 16 == 0);
	CU_ASSERT(message->len_bytes == length_of(message->sequence) &&
		  bytes[message->len_bytes - 1] == (uint8_t)message->sequence);
}

static void join_members(unsigned int first_workers, unsigned int second_workers)
{
	open_member(&members[0], first_workers);
	open_member(&members[1], second_workers);
	OK(weft_mesh_join(members[1].mesh, weft_node_name(members[0].node)));
}

static void open_streams(void)
{
	struct weft_subscriber_opts subscriber_opts;
	struct weft_subscriber *subscriber;

	weft_subscriber_opts_init(&subscriber_opts, sizeof subscriber_opts);
	subscriber_opts.on_message = on_message;
	OK(weft_subscriber_open(members[1].topics, "t.*", &subscriber_opts, &subscriber));
	for (unsigned int i = 0; i < STREAMS; i++) {
		OK(weft_publisher_open(members[0].topics, (char[]){'t', '.', (char)('0' + i), 0}, NULL,
				       &publishers[i]));
		UNTIL(weft_publisher_subscribers(publishers[i]) == 1);
		sent[i] = received[i] = 0;
	}
}

static void open_members(unsigned int first_workers, unsigned int second_workers)
{
	join_members(first_workers, second_workers);
	open_streams();
}

static void publish(unsigned int count)
{
	static uint8_t message[100000];

	for (unsigned int i = 0; i < count * STREAMS; i++) {
		size_t len_bytes = length_of(++sent[i % STREAMS]);

		message[len_bytes - 1] = (uint8_t)sent[i % STREAMS];
		UNTIL(weft_publish(publishers[i % STREAMS], message, len_bytes) == 0);
	}
}

static void await_delivery(void)
{
	for (unsigned int i = 0; i < STREAMS; i++)
		UNTIL(weft_publisher_flush(publishers[i], 0) == 0 && received[i] == sent[i]);
}

static void streams_cross_between_any_numbers_of_data_workers(void)
{
	static const unsigned int counts[][2] = {{2, 1}, {0, 2}, {1, 0}};

	for (unsigned int run = 0; run < SUITE_COUNT(counts); run++) {
		open_members(counts[run][0], counts[run][1]);
		publish(1000);
		await_delivery();
		publish(300); /* so that closing finds frames on their way */
		turn();
		close_members();
	}
}

/* Only the data workers are told. Avoiding the link would not last, because a router without a relay goes back to it. */
static void use_router(const struct member *from, const struct member *to)
{
	weft__topic_shards_reach(from->bridge,
				 &(struct topic_host){.id = to->bridge->own_id, .reach = TOPIC_REACH_ROUTED});
}

#define ROUNDS 200u

static int arm_fault(void *unused)
{
	(void)unused;
	fault_arm(ROUNDS / 5);
	return 0;
}

static int disarm_fault(void *unused)
{
	(void)unused;
	return fault_disarm();
}

static void publish_rounds(void)
{
	for (unsigned int i = 0; i < ROUNDS; i++) {
		publish(1);
		await_delivery();
	}
}

static void relayed_frames_cost_data_workers_no_lock_and_no_allocation(void)
{
	open_members(1, 1);
	use_router(&members[0], &members[1]);
	use_router(&members[1], &members[0]);
	are_all_small = true; /* a large message needs a buffer of its size */
	publish_rounds();     /* opens links and buffers */
	for (unsigned int i = 0; i < 2; i++)
		OK(weft_work_call(members[i].workers[0], arm_fault, NULL));
	locks = 0;
	publish_rounds();
	CU_ASSERT(locks < ROUNDS / 5);
	for (unsigned int i = 0; i < 2; i++)
		CU_ASSERT_EQUAL(weft_work_call(members[i].workers[0], disarm_fault, NULL), 0);
	CU_ASSERT(atomic_load(&members[0].bridge->shards[0].ring.read) >
		  (uint64_t)ROUNDS * STREAMS * TOPIC_HEADER_BYTES);
	are_all_small = false;
	publish(5000); /* several times around the ring */
	await_delivery();
	close_members();
}

static void stall(struct weft_work_item *item, unsigned int events)
{
	(void)item, (void)events;
	sem_post(&attached);
	while (sem_wait(&resumed) < 0)
		continue;
}

static void count_message(const struct weft_topic_message *message, void *count)
{
	CU_ASSERT(!message->missed);
	++*(unsigned int *)count;
}

static void a_session_cannot_flood_a_stalled_data_worker_and_loses_nothing(void)
{
	struct weft_work_item item = {.run = stall};
	struct weft_subscriber_opts subscriber_opts;
	struct weft_subscriber *subscriber;
	struct weft_topic_bridge *bridge;
	unsigned int count = 0;

	open_members(1, 1);
	bridge = members[0].bridge;
	weft_subscriber_opts_init(&subscriber_opts, sizeof subscriber_opts);
	subscriber_opts.on_message = count_message;
	subscriber_opts.user = &count;
	OK(weft_subscriber_open(members[1].topics, "brief", &subscriber_opts, &subscriber));
	OK(weft_publisher_open(members[0].topics, "brief", NULL, &publishers[0]));
	UNTIL(weft_publisher_subscribers(publishers[0]) == 1);
	weft_work_post(members[0].workers[0], &item, 1);
	while (sem_wait(&attached) < 0)
		continue;
	bridge->pending_limit_bytes = 4096;
	for (unsigned int i = 0; i < 200; i++) {
		OK(weft_publish(publishers[0], "x", 1));
		OK(weft_publisher_close(&publishers[0]));
		OK(weft_publisher_open(members[0].topics, "brief", NULL, &publishers[0]));
		OK(weft_subscriber_open(members[0].topics, "other", NULL, &subscriber));
		turn();
		weft_subscriber_close(&subscriber);
		turn();
	}
	CU_ASSERT(atomic_load(&bridge->shards[0].pending_bytes) < 4 * bridge->pending_limit_bytes);
	bridge->pending_limit_bytes = SIZE_MAX;
	sem_post(&resumed);
	UNTIL(count == 200);
	UNTIL(weft_topics_pending(members[0].topics) == 0);
	close_members();
}

/* These three run on the member's data worker. The first makes its protocol count further hosts, once it knows the other member. */
static int add_many_hosts(void *member)
{
	struct topic_core *core = &((struct member *)member)->bridge->shards[0].endpoint.core;

	if (!core->host_count)
		return -WEFT_EAGAIN;
	core->host_count += TOPIC_MANY_HOSTS;
	return 0;
}

static int remove_many_hosts(void *member)
{
	((struct member *)member)->bridge->shards[0].endpoint.core.host_count -= TOPIC_MANY_HOSTS;
	return 0;
}

/* How many acknowledgements the subscriber's host had wanted to relay when it opened its link; 0: it has none. */
static int acks_before_link(void *unused)
{
	const struct topic_host *host = weft__topic_host_find(&members[1].bridge->shards[0].hosts,
							      members[0].bridge->own_id);

	(void)unused;
	return weft_list_empty(&host->links) ? 0 : (int)host->relayed_acks;
}

static void among_many_hosts_acknowledgements_move_to_a_link_and_nothing_is_lost(void)
{
	for (unsigned int is_routed = 0; is_routed < 2; is_routed++) {
		int acks;

		join_members(1, 1);
		for (unsigned int i = 0; i < 2; i++)
			UNTIL(weft_work_call(members[i].workers[0], add_many_hosts, &members[i]) == 0);
		if (is_routed) /* as a broadcast is, so that the subscriber's host gets nothing directly */
			use_router(&members[0], &members[1]);
		open_streams();
		publish_rounds();
		acks = weft_work_call(members[1].workers[0], acks_before_link, NULL);
		CU_ASSERT(is_routed ? acks == 33 : acks > 0);
		for (unsigned int i = 0; i < 2; i++)
			OK(weft_work_call(members[i].workers[0], remove_many_hosts, &members[i]));
		close_members();
	}
}

static void data_workers_must_have_their_names_and_threads(void)
{
	struct member *member = &members[0];

	open_member(member, WORKERS);
	open_member(&members[1], 0);
	weft_topic_bridge_close(&member->bridge);
	CU_ASSERT_EQUAL(open_bridge(member, (struct weft_worker *[]){member->workers[0], member->workers[0]}, 2),
			-WEFT_EINVAL);
	CU_ASSERT_EQUAL(open_bridge(member, (struct weft_worker *[]){weft_node_worker(member->node, 0)}, 1),
			-WEFT_EINVAL);
	CU_ASSERT_EQUAL(open_bridge(member, NULL, 1), -WEFT_EINVAL);
	OK(open_bridge(member, member->workers, WORKERS));
	close_members();
}

static int deny_writes(const struct weft_access_request *request, void *prefix)
{
	return request->is_write && strncmp(request->name, prefix, strlen(prefix)) == 0 ? -WEFT_EACCES : 0;
}

static int flush(struct weft_publisher *publisher)
{
	int rc = 0;

	UNTIL((rc = weft_publisher_flush(publisher, 0)) != -WEFT_ETIMEDOUT);
	return rc;
}

static void a_denied_publisher_without_subscribers_cannot_flush(void)
{
	static char prefix[] = "secret.";
	struct weft_publisher *denied, *allowed;
	struct weft_subscriber *subscriber;

	open_member(&members[0], WORKERS);
	open_member(&members[1], 0);
	weft_topic_bridge_authorize(members[0].bridge, deny_writes, prefix);
	OK(weft_publisher_open(members[0].topics, "secret.a", NULL, &denied));
	OK(weft_publisher_open(members[0].topics, "public.a", NULL, &allowed));
	OK(weft_publish(denied, "x", 1));
	OK(weft_publish(allowed, "x", 1));
	UNTIL(flush(denied) == -WEFT_EACCES);
	OK(flush(allowed));

	/* The rules do not apply to a subscriber that needs no bridge. */
	OK(weft_subscriber_open(members[0].topics, "secret.a", NULL, &subscriber));
	OK(flush(denied));
	prefix[0] = '\0';
	CU_ASSERT_EQUAL(flush(allowed), -WEFT_EACCES);
	weft_topic_bridge_authorize(members[0].bridge, NULL, NULL);
	OK(flush(allowed));
	close_members();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(streams_cross_between_any_numbers_of_data_workers),
		SUITE_CASE(relayed_frames_cost_data_workers_no_lock_and_no_allocation),
		SUITE_CASE(a_session_cannot_flood_a_stalled_data_worker_and_loses_nothing),
		SUITE_CASE(a_denied_publisher_without_subscribers_cannot_flush),
		SUITE_CASE(among_many_hosts_acknowledgements_move_to_a_link_and_nothing_is_lost),
		SUITE_CASE(data_workers_must_have_their_names_and_threads),
	};
	static char cluster[32];

	sem_init(&attached, 0, 0);
	sem_init(&resumed, 0, 0);
	snprintf(cluster, sizeof cluster, "bridge-ut-%d", (int)getpid());
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = cluster;
	opts.linger_ns = 0; /* one thread turns all sessions, so nobody could answer */
	opts.grace_ns = opts.discovery_timeout_ns = WEFT_NEVER;
	return suite_main("topic bridges", cases, SUITE_COUNT(cases), argc, argv);
}
