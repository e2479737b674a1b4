/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf soak`: messages from 8 bytes to --size, short ones more often, on lanes of an urgent and of a normal channel.
 * What a message is follows from its lane and its number, so that the receiver knows what must come next on each lane, how
 * long it is, and each of its bytes.
 */
#include "perf/perf.h"

#include <string.h>
#include <weft/hash.h>

#define CHANNELS UINT64_C(2)
#define LANES UINT64_C(4) /* of each */
#define SHORTEST_BYTES sizeof(uint64_t)
#define LOAN_BYTES 8192u             /* longer ones are written where they are sent from */
#define LOST_NS UINT64_C(5000000000) /* what has not come after so long without any other is lost */

/* Of one message of a lane. */
struct kind {
	uint64_t name; /* the first word: lane and number */
	uint64_t value;
	size_t len_bytes;
};

/* What the server says of what has come. */
struct tally {
	uint64_t messages, bytes;
	uint64_t disordered; /* another one was due on its lane */
	uint64_t altered;    /* it has another length, or other bytes */
};

/* The server's. */
static struct {
	struct tally tally;
	uint64_t next[CHANNELS * LANES];
} came;

/* Each power of two between the shortest and the longest is as likely, and of three draws the shortest counts. */
static size_t length_of(uint64_t draw, size_t longest_bytes)
{
	size_t least_bytes = longest_bytes, powers = 1, len_bytes;

	while (longest_bytes >> powers >= SHORTEST_BYTES)
		powers++;
	for (unsigned int i = 0; i < 3; i++) {
		len_bytes = longest_bytes >> (draw >> 16 * i & 0xffff) % powers;
		least_bytes = len_bytes < least_bytes ? len_bytes : least_bytes;
	}
	least_bytes -= (draw >> 40) % (least_bytes / 2 + 1);
	return least_bytes > SHORTEST_BYTES ? least_bytes : SHORTEST_BYTES;
}

static struct kind kind_of(const struct perf_side *side, uint64_t name)
{
	uint64_t value = weft_hash_u64(name);

	return (struct kind){.name = name,
			     .value = value,
			     .len_bytes = length_of(weft_hash_u64(~value), side->opts->len_bytes)};
}

static void write_message(const struct perf_side *side, const struct kind *kind, unsigned char *to)
{
	size_t len_bytes = side->opts->touch ? kind->len_bytes : sizeof kind->name, at = sizeof kind->name;
	uint64_t word = kind->value;

	memcpy(to, &kind->name, sizeof kind->name);
	for (; at + 8 <= len_bytes; at += 8, word += kind->value)
		memcpy(to + at, &word, 8);
	memcpy(to + at, &word, len_bytes - at);
}

static bool holds(const struct perf_side *side, const struct kind *kind, const unsigned char *data)
{
	size_t len_bytes = side->opts->touch ? kind->len_bytes : sizeof kind->name, at = sizeof kind->name;
	uint64_t word = kind->value, read, differs = 0;

	for (; at + 8 <= len_bytes; at += 8, word += kind->value) {
		memcpy(&read, data + at, 8);
		differs |= read ^ word;
	}
	return !differs && memcmp(data + at, &word, len_bytes - at) == 0;
}

/* ---- the server ---- */

static void on_message(struct weft_rx *rx, void *user)
{
	struct perf_side *side = user;
	uint64_t name = 0, lane, number;
	struct kind kind;

	memcpy(&name, rx->data, rx->len_bytes < sizeof name ? rx->len_bytes : sizeof name);
	lane = name % (CHANNELS * LANES);
	number = name / (CHANNELS * LANES);
	kind = kind_of(side, name);
	came.tally.messages++;
	came.tally.bytes += rx->len_bytes;
	came.tally.disordered += number != came.next[lane];
	came.next[lane] = number + 1;
	came.tally.altered += rx->len_bytes != kind.len_bytes || !holds(side, &kind, rx->data);
}

static void on_question(struct weft_rx *rx, void *user)
{
	(void)user;
	weft_reply(rx, &came.tally, sizeof came.tally);
}

static int open_channels(struct perf_side *side, struct weft_channel **out)
{
	static const char *const names[CHANNELS] = {"perf-soak-urgent", "perf-soak"};
	struct weft_channel_opts opts;
	int rc = 0;

	for (unsigned int i = 0; i < CHANNELS && rc == 0; i++) {
		weft_channel_opts_init(&opts, sizeof opts);
		opts.priority = i ? WEFT_PRIORITY_NORMAL : WEFT_PRIORITY_URGENT;
		opts.lanes = LANES;
		opts.max_message_bytes = side->opts->len_bytes;
		rc = weft_channel_open(side->node, names[i], &opts, &out[i]);
	}
	return rc;
}

static int serve(struct perf_side *side)
{
	struct weft_channel *channels[CHANNELS];
	int rc = open_channels(side, channels);

	for (unsigned int i = 0; i < CHANNELS && rc == 0; i++)
		weft_channel_handle(channels[i], on_message, side);
	weft_channel_handle(side->channel, on_question, NULL);
	return rc;
}

/* ---- the client ---- */

struct soak_request {
	struct tally tally;
	int status;
	bool done;
};

static void on_tally(struct weft_rx *reply, int status, void *user)
{
	struct soak_request *asked = user;

	asked->status = status;
	if (status == 0 && reply->len_bytes == sizeof asked->tally)
		memcpy(&asked->tally, reply->data, sizeof asked->tally);
	asked->done = true;
}

static int ask(struct perf_side *side, struct tally *out)
{
	struct soak_request asked = {0};
	int rc;

	while ((rc = weft_request(side->peer, "", 1, WEFT_NEVER, on_tally, &asked, NULL)) == -WEFT_EAGAIN &&
	       (rc = perf_wait(side)) == 0)
		;
	while (rc == 0 && !asked.done)
		weft_worker_turn(side->worker, WEFT_NEVER);
	*out = asked.tally;
	return rc < 0 ? rc : asked.status;
}

static int send_one(struct perf_side *side, struct weft_sender *sender, const struct kind *kind, uint64_t lane)
{
	struct weft_send_opts how = WEFT_SEND_OPTS_INIT;
	struct weft_loan *loan;
	int rc;

	how.partition_key = lane;
	if (kind->len_bytes <= LOAN_BYTES) {
		write_message(side, kind, side->payload);
		while ((rc = weft_send_with(sender, side->payload, kind->len_bytes, &how)) == -WEFT_EAGAIN &&
		       (rc = perf_wait(side)) == 0)
			;
		return rc;
	}
	rc = perf_loan_get(side, kind->len_bytes, &loan);
	if (rc < 0)
		return rc;
	write_message(side, kind, weft_loan_data(loan));
	while ((rc = weft_send_loan(sender, loan, &how)) == -WEFT_EAGAIN && (rc = perf_wait(side)) == 0)
		;
	return rc;
}

static int send_all(struct perf_side *side, struct weft_sender **senders)
{
	uint64_t next[CHANNELS * LANES] = {0};
	int rc = 0;

	for (uint64_t i = 0; i < side->opts->count && rc == 0; i++) {
		uint64_t lane = weft_hash_u64(i) % (CHANNELS * LANES);
		struct kind kind = kind_of(side, next[lane]++ * CHANNELS * LANES + lane);

		rc = send_one(side, senders[lane / LANES], &kind, lane);
		if (i % 16 == 0)
			weft_worker_poll(side->worker);
	}
	return rc;
}

/* Until all have come, or nothing comes any more. */
static int await_all(struct perf_side *side, struct tally *tally)
{
	uint64_t before = 0, since_ns = perf_now();
	int rc;

	while ((rc = ask(side, tally)) == 0 && tally->messages < side->opts->count) {
		if (tally->messages != before)
			since_ns = perf_now();
		else if (perf_now() - since_ns > LOST_NS)
			break;
		before = tally->messages;
	}
	return rc;
}

static int measure(struct perf_side *side, struct perf_result *result)
{
	struct weft_channel *channels[CHANNELS];
	struct weft_sender *senders[CHANNELS];
	struct tally tally = {0};
	uint64_t start_ns, span_ns;
	int rc = open_channels(side, channels);

	if (rc == 0)
		rc = perf_side_connect(side);
	for (unsigned int i = 0; i < CHANNELS && rc == 0; i++)
		rc = perf_connect(side, channels[i], side->peer_name, &senders[i]);
	start_ns = perf_now();
	if (rc == 0)
		rc = send_all(side, senders);
	if (rc == 0)
		rc = await_all(side, &tally);
	span_ns = perf_now() - start_ns;
	if (rc < 0)
		return rc;
	if (tally.messages != side->opts->count || tally.disordered || tally.altered)
		return weft_set_error(WEFT_EIO, "%llu of %u messages came, %llu out of their order, %llu altered",
				      (unsigned long long)tally.messages, side->opts->count,
				      (unsigned long long)tally.disordered, (unsigned long long)tally.altered);
	result->messages = tally.messages;
	result->rate = (double)tally.messages * 1e9 / (double)span_ns;
	result->bytes_per_second = (double)tally.bytes * 1e9 / (double)span_ns;
	return 0;
}

const struct perf_test perf_soak = {
	.name = "soak",
	.help = "messages of all sizes on many lanes, each checked",
	.default_len_bytes = 256 << 10,
	.max_len_bytes = 64 << 20,
	.default_count = 100000,
	.max_count = 1000000000,
	.over_networks = true,
	.serve = serve,
	.measure = measure,
};
