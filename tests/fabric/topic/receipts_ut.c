/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A publisher of a named recording, whose recorders come and go. By seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft_internal/replay_topics.h>

#define HOSTS 3u /* each has a recorder, besides its blocking subscriber */
#define MESSAGES_MAX 20000u
#define WAIT_STEPS ((unsigned int)(TOPIC_RECORDERS_WAIT_NS / 1000000))

static struct sink recorders[HOSTS];
static bool is_running[HOSTS];
static bool is_hung[HOSTS];
static const char *name = "r";
static uint8_t disks[MESSAGES_MAX + 1]; /* for each message, a bit for each recorder that has it */

static void set_copies(unsigned int copies)
{
	const struct weft_recording recordings[] = {{"other", "b.\xc3\xa4", 3}, {name, "a.>", copies}};

	CU_ASSERT_FATAL(weft__topic_recordings_set(net.cores[NET_BRIDGE(0)], recordings, copies ? 2 : 1) == 0);
}

static void begin(uint64_t run, unsigned int copies)
{
	open_world(HOSTS, run);
	memset(disks, 0, sizeof disks);
	set_copies(copies);
	step(20);
}

static void set_running(unsigned int host, bool runs)
{
	struct topic_subscription *subscription = &recorders[host].subscription;

	if (runs && !is_running[host]) {
		*subscription = (struct topic_subscription){.pattern = "a.>",
							    .history = WEFT_TOPIC_HISTORY_MAX,
							    .recording = weft__recording_hash(name),
							    .copies = weft__is_replicated_name(name),
							    .recorder = host + 1};
		CU_ASSERT_FATAL(weft__topic_subscribe(net.cores[NET_APP(host)], subscription));
	} else if (!runs && is_running[host]) {
		weft__topic_unsubscribe(net.cores[NET_APP(host)], subscription);
	}
	is_running[host] = runs;
}

static void record(unsigned int steps)
{
	for (; steps; steps--) {
		step(1);
		for (unsigned int host = 0; host < HOSTS; host++) {
			const struct weft_topic_message *message;

			while (is_running[host] && !is_hung[host] &&
			       (message = weft__topic_take(net.cores[NET_APP(host)], &recorders[host].subscription)))
				if (!message->missed)
					disks[message->sequence] |= (uint8_t)(1u << host);
		}
	}
}

static bool have_copies(uint64_t first, uint64_t end, unsigned int copies)
{
	while (first < end && (unsigned int)__builtin_popcount(disks[first]) >= copies)
		first++;
	return first >= end;
}

/* True: it has finished within so many steps. */
static bool close_within(unsigned int steps)
{
	if (stream)
		weft__topic_publisher_close(net.cores[NET_PUBLISHER], stream);
	stream = NULL;
	for (; steps && net.cores[NET_PUBLISHER]->by_id.count; steps--)
		record(1);
	return !net.cores[NET_PUBLISHER]->by_id.count;
}

static void end(bool has_failed)
{
	CU_ASSERT(net.cores[NET_PUBLISHER]->has_undelivered == has_failed);
	for (unsigned int host = 0; host < HOSTS; host++)
		set_running(host, false);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void every_message_gets_its_copies_while_recorders_come_and_go(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		unsigned int copies = 1 + (unsigned int)run % 2;
		uint64_t checked = 1;

		begin(run, copies);
		net.fault_rate = run % 4 < 2 ? 0 : 0.02;
		stream->history = run % 3 ? 0 : WEFT_TOPIC_HISTORY_NONE;
		for (unsigned int steps = 0; published < MESSAGES_MAX; steps++) {
			CU_ASSERT_FATAL(steps < STEPS_MAX);
			if (!weft_random_below(&net.random, 100))
				set_running((unsigned int)weft_random_below(&net.random, HOSTS),
					    weft_random_below(&net.random, 2));
			for (uint64_t burst = weft_random_below(&net.random, 30); burst && published < MESSAGES_MAX;
			     burst--)
				try_publish();
			record(1);
			CU_ASSERT_FATAL(have_copies(checked, stream->recording.end, copies));
			checked = stream->recording.end;
		}
		for (unsigned int host = 0; host < copies; host++)
			set_running(HOSTS - 1 - host, true);
		CU_ASSERT(close_within(STEPS_MAX) && have_copies(1, published + 1, copies));
		end(false);
	}
}

static void a_closed_publisher_waits_for_recorders_that_start_later(void)
{
	begin(0, 2);
	set_running(1, true);
	publish(100);
	CU_ASSERT(!close_within(WAIT_STEPS / 2));
	set_running(1, false);
	set_running(1, true); /* one disk counts once */
	CU_ASSERT(!close_within(1000));
	set_running(2, true);
	CU_ASSERT(close_within(1000) && have_copies(1, 101, 2));
	end(false);
}

static void without_recorders_it_waits_once_and_then_fails(void)
{
	begin(0, 1);
	CU_ASSERT(!publish_within(5000, WAIT_STEPS - 1000));
	CU_ASSERT(publish_within(10000, 3000) && weft__topic_stream_owed(stream));
	set_running(0, true);
	record(500);
	set_running(0, false);
	record(500);
	CU_ASSERT(!publish_within(5000, 1000));
	set_running(2, true);
	CU_ASSERT(close_within(2000));
	end(true);
}

static void ending_the_recording_releases_its_publishers(void)
{
	begin(0, 1);
	publish(100);
	CU_ASSERT(!close_within(1000));
	set_copies(0);
	CU_ASSERT(close_within(1000));
	end(false);
}

static void a_session_keeps_the_recordings_while_its_weftd_restarts(void)
{
	begin(0, 1);
	net_kill(NET_BRIDGE(0));
	publish(100);
	net_start(NET_BRIDGE(0));
	CU_ASSERT(!close_within(2000));
	set_running(1, true);
	CU_ASSERT(close_within(2000) && have_copies(1, 101, 1));
	end(false);
}

static void the_first_list_covers_the_messages_before_it(void)
{
	for (unsigned int is_kept = 0; is_kept < 2; is_kept++) {
		open_world(HOSTS, 0);
		memset(disks, 0, sizeof disks);
		publish(is_kept ? 100 : 10000);
		set_copies(1);
		step(20);
		CU_ASSERT(!close_within(1000));
		set_running(1, true);
		CU_ASSERT(close_within(2000) && have_copies(1, published + 1, 1) == is_kept);
		end(!is_kept);
	}
}

static void elect(unsigned int host)
{
	const struct topic_primaries primaries = {true, {net.cores[NET_APP(host)]->session_id}};

	set_running(host, false);
	is_hung[host] = false;
	set_running(host, true);
	for (unsigned int i = 0; i < HOSTS; i++) {
		record((unsigned int)weft_random_below(&net.random, 50));
		weft__topic_primaries_set(net.cores[NET_BRIDGE(i)], &primaries);
	}
}

static void publishers_go_on_without_deposed_primaries_that_hang(void)
{
	name = "r" RECORDING_REPLICATED;
	for (unsigned int run = 0; run < SEEDS; run++) {
		begin(run, 1);
		while (sink_count) { /* a primary's session has no other subscription */
			sink_count--;
			weft__topic_unsubscribe(net.cores[sinks[sink_count].node], &sinks[sink_count].subscription);
		}
		net.fault_rate = run % 2 ? 0.02 : 0;
		for (unsigned int turn = 0; turn < HOSTS; turn++) {
			is_hung[(run + turn) % HOSTS] = true;
			elect((run + turn + 1) % HOSTS);
			for (unsigned int steps = 0; published < (turn + 1) * MESSAGES_MAX / HOSTS; steps++) {
				CU_ASSERT_FATAL(steps < STEPS_MAX);
				if (!try_publish())
					record(1);
			}
		}
		CU_ASSERT(close_within(WAIT_STEPS / 2) && have_copies(1, published + 1, 1));
		end(false);
	}
	memset(is_hung, 0, sizeof is_hung);
	name = "r";
}

static void a_session_that_connects_during_an_election_finds_the_primary(void)
{
	name = "r" RECORDING_REPLICATED;
	begin(0, 1);
	while (sink_count) {
		sink_count--;
		weft__topic_unsubscribe(net.cores[sinks[sink_count].node], &sinks[sink_count].subscription);
	}
	step(100);
	net_kill(NET_APP(0));
	step(100);
	net.is_stopped[NET_PUBLISHER] = true;
	net_start(NET_APP(0));
	step(20);
	elect(0);
	step(100);
	net.is_stopped[NET_PUBLISHER] = false;
	step(100);
	CU_ASSERT(weft__topic_stream_subscribers(stream) > 0);
	CU_ASSERT(close_within(WAIT_STEPS));
	end(false);
	name = "r";
}

static void the_window_scales_when_commits_limit_it(void)
{
	name = "r" RECORDING_REPLICATED;
	begin(0, 1);
	set_running(1, true);
	for (unsigned int commits = 0; commits < 3; commits++) {
		while (try_publish())
			continue;
		CU_ASSERT(commits || !(stream->flags & TOPIC_OFFER_SCALED));
		record(1000);
	}
	CU_ASSERT(stream->flags & TOPIC_OFFER_SCALED);
	CU_ASSERT(close_within(STEPS_MAX) && have_copies(1, published + 1, 1));
	end(false);
	name = "r";
}

static uint64_t fill_window(void)
{
	uint64_t before = published;

	while (try_publish())
		continue;
	return published - before;
}

/* Each commit takes all that has arrived, as with a slow disk. */
static void begin_slow_commits(void)
{
	name = "r" RECORDING_REPLICATED;
	begin(0, 1);
	fixed_bytes = 2048;
	for (unsigned int i = 0; i < sink_count; i++)
		sinks[i].pace = TOPIC_QUEUE_MESSAGES;
	set_running(1, true);
	for (unsigned int commits = 0; commits < 5; commits++) {
		is_hung[1] = true;
		fill_window();
		record(1000);
		is_hung[1] = false;
		record(200);
	}
}

static void end_slow_commits(void)
{
	CU_ASSERT(close_within(STEPS_MAX) && have_copies(1, published + 1, 1));
	end(false);
	name = "r";
}

static void the_window_follows_the_size_of_commits(void)
{
	begin_slow_commits();
	CU_ASSERT_EQUAL(fill_window(), TOPIC_QUEUE_MESSAGES);
	record(1000);
	for (unsigned int commits = 0; commits < TOPIC_QUEUE_SCALE_MAX; commits++) {
		publish(1);
		record(300);
	}
	CU_ASSERT(fill_window() <= TOPIC_QUEUE_SCALE * TOPIC_QUEUE_SMALL_BYTES / fixed_bytes);
	end_slow_commits();
}

static void a_new_primary_gets_all_of_the_largest_window(void)
{
	begin_slow_commits();
	is_hung[1] = true;
	CU_ASSERT_EQUAL(fill_window(), TOPIC_QUEUE_MESSAGES);
	record(1000);
	set_running(1, false);
	is_hung[1] = false;
	set_running(2, true);
	end_slow_commits();
}

static void the_window_stays_fixed_beside_a_hop_that_cannot_adapt(void)
{
	begin_slow_commits();
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		TOPIC_READER(at)->is_adaptable = false;
	CU_ASSERT_EQUAL(fill_window(), TOPIC_QUEUE_SCALE * TOPIC_QUEUE_SMALL_BYTES / fixed_bytes);
	end_slow_commits();
}

static void set_stale(bool is_stale)
{
	net.cores[NET_BRIDGE(0)]->list.is_stale = is_stale;
	net.cores[NET_BRIDGE(0)]->is_interest_due = true;
	step(20);
}

/* Publishes on a topic without subscribers, and begins a flush. */
static struct topic_stream *flush_unheard(void)
{
	struct topic_core *core = net.cores[NET_PUBLISHER];
	struct topic_stream *unheard;

	CU_ASSERT_FATAL(weft__topic_publisher_open(core, "unheard", &unheard) == 0);
	CU_ASSERT(weft__topic_publish(core, unheard, "1", 1, NULL) == 0);
	weft__topic_confirmation_begin(core, unheard);
	return unheard;
}

static void a_flush_without_subscribers_needs_a_current_list(void)
{
	enum { CURRENT, RETURNING, STALE, STOPPED, EXITED, CASES };

	for (unsigned int weftd = CURRENT; weftd < CASES; weftd++) {
		struct topic_stream *unheard;

		begin(0, 0);
		publish(1);
		net.cores[NET_PUBLISHER]->list.is_saved = true;
		set_stale(weftd == RETURNING || weftd == STALE);
		step(200);
		net.is_stopped[NET_BRIDGE(0)] = weftd == STOPPED;
		if (weftd == EXITED)
			net_kill(NET_BRIDGE(0));
		unheard = flush_unheard();
		step(GRACE_STEPS / 2);
		CU_ASSERT(topic_is_confirming(unheard) == (weftd != CURRENT));
		if (weftd == RETURNING)
			set_stale(false);
		step(GRACE_STEPS);
		CU_ASSERT(!topic_is_confirming(unheard) && topic_is_unconfirmed(unheard) == (weftd >= STALE));
		weft__topic_publisher_close(net.cores[NET_PUBLISHER], unheard);
		net.is_stopped[NET_BRIDGE(0)] = false;
		if (weftd == EXITED)
			net_start(NET_BRIDGE(0));
		CU_ASSERT(close_within(STEPS_MAX));
		end(weftd >= STALE);
	}
}

static void subscribers_exempt_a_stream_from_that_unless_it_has_a_producer(void)
{
	for (uint64_t producer = 0; producer < 2; producer++) {
		begin(0, 0);
		set_stale(true);
		publish(1);
		step(100);
		stream->producer.id = producer;
		weft__topic_confirmation_begin(net.cores[NET_PUBLISHER], stream);
		CU_ASSERT(close_within(2 * GRACE_STEPS));
		end(producer != 0);
	}
}

static unsigned int marker_count;
static enum topic_marking marking;

static enum topic_marking count_marker(struct topic_core *core, const struct topic_stream *marked)
{
	(void)core, (void)marked;
	marker_count++;
	return marking;
}

static void a_flush_with_subscribers_leaves_a_marker_unless_the_list_is_current(void)
{
	enum { CURRENT, STALE, STOPPED, OUTDATED, CASES };

	for (unsigned int weftd = CURRENT; weftd < CASES; weftd++) {
		begin(0, 0);
		publish(1);
		net.cores[NET_PUBLISHER]->list.mark = count_marker;
		marker_count = 0;
		marking = weftd == OUTDATED ? TOPIC_MARKING_TOO_LATE : TOPIC_MARKED;
		set_stale(weftd == STALE || weftd == OUTDATED);
		step(200);
		net.is_stopped[NET_BRIDGE(0)] = weftd == STOPPED;
		weft__topic_confirmation_begin(net.cores[NET_PUBLISHER], stream);
		step(GRACE_STEPS / 2);
		CU_ASSERT((marker_count > 0) == (weftd != CURRENT));
		CU_ASSERT(topic_is_confirming(stream) == (weftd == OUTDATED));
		net.is_stopped[NET_BRIDGE(0)] = false;
		CU_ASSERT(close_within(STEPS_MAX));
		end(weftd == OUTDATED);
	}
}

static void take_marker(struct topic_core *core, uint64_t filter)
{
	core->list.unrecorded |= filter;
}

static void a_session_that_cannot_write_a_marker_leaves_it_to_weftd_or_fails(void)
{
	for (unsigned int has_exited = 0; has_exited < 2; has_exited++) {
		begin(0, 0);
		publish(1);
		net.cores[NET_PUBLISHER]->list = (struct topic_list_state){.is_saved = true, .mark = count_marker};
		marking = TOPIC_MARKING_FAILED;
		net.cores[NET_BRIDGE(0)]->list.on_unrecorded = take_marker;
		set_stale(true);
		if (has_exited)
			net_kill(NET_BRIDGE(0));
		weft__topic_confirmation_begin(net.cores[NET_PUBLISHER], stream);
		step(2 * GRACE_STEPS);
		CU_ASSERT(!topic_is_confirming(stream) && topic_is_unconfirmed(stream) == has_exited);
		if (has_exited)
			net_start(NET_BRIDGE(0));
		else
			CU_ASSERT(net.cores[NET_BRIDGE(0)]->list.unrecorded == weft__topic_loss_filter(stream->topic));
		CU_ASSERT(close_within(STEPS_MAX));
		end(has_exited);
	}
}

static void a_recording_from_an_outage_covers_the_messages_of_that_outage(void)
{
	begin(0, 0);
	publish(10000);
	set_stale(true);
	publish(100);
	set_copies(1);
	set_stale(false);
	CU_ASSERT(!close_within(1000));
	set_running(1, true);
	CU_ASSERT(close_within(2000) && have_copies(10001, published + 1, 1));
	end(false);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(every_message_gets_its_copies_while_recorders_come_and_go),
		SUITE_CASE(the_window_scales_when_commits_limit_it),
		SUITE_CASE(the_window_follows_the_size_of_commits),
		SUITE_CASE(a_new_primary_gets_all_of_the_largest_window),
		SUITE_CASE(the_window_stays_fixed_beside_a_hop_that_cannot_adapt),
		SUITE_CASE(a_flush_without_subscribers_needs_a_current_list),
		SUITE_CASE(subscribers_exempt_a_stream_from_that_unless_it_has_a_producer),
		SUITE_CASE(a_flush_with_subscribers_leaves_a_marker_unless_the_list_is_current),
		SUITE_CASE(a_session_that_cannot_write_a_marker_leaves_it_to_weftd_or_fails),
		SUITE_CASE(a_recording_from_an_outage_covers_the_messages_of_that_outage),
		SUITE_CASE(a_closed_publisher_waits_for_recorders_that_start_later),
		SUITE_CASE(without_recorders_it_waits_once_and_then_fails),
		SUITE_CASE(the_first_list_covers_the_messages_before_it),
		SUITE_CASE(ending_the_recording_releases_its_publishers),
		SUITE_CASE(a_session_keeps_the_recordings_while_its_weftd_restarts),
		SUITE_CASE(publishers_go_on_without_deposed_primaries_that_hang),
		SUITE_CASE(a_session_that_connects_during_an_election_finds_the_primary),
	};

	seed = suite_seed();
	return suite_main("receipts", cases, SUITE_COUNT(cases), argc, argv);
}
