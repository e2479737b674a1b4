/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft info --live`: asks the member each second who uses its network, and prints the differences.
 */
#include "info/leaves.h"

#include "common/command.h"
#include "common/output.h"
#include "common/stream.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EACH_NS UINT64_C(1000000000)
#define PATIENCE_NS UINT64_C(5000000000)

/* What the member has said. */
struct leaf_table {
	struct weft_switch_answer all;
	struct weft_switch_leaf leaves[WEFT_SWITCH_LEAVES_MAX];
	uint64_t at_ns;
};

struct leaf_watch {
	struct weft_sender *sender;
	struct leaf_table before, now;
	int status; /* of the last answer; 1: it has not come */
	bool json;
};

static void on_answer(struct weft_rx *reply, int status, void *user)
{
	struct leaf_watch *watching = user;
	struct leaf_table *now = &watching->now;
	size_t leaves_bytes;

	watching->status = status;
	if (status < 0)
		return;
	watching->before = *now;
	watching->status = -WEFT_EVERSION;
	if (reply->len_bytes < sizeof now->all || reply->len_bytes > sizeof now->all + sizeof now->leaves)
		return;
	memcpy(&now->all, reply->data, sizeof now->all);
	leaves_bytes = now->all.leaf_count * sizeof *now->leaves;
	if (now->all.size != sizeof now->all || now->all.leaf_size != sizeof *now->leaves ||
	    reply->len_bytes - sizeof now->all != leaves_bytes)
		return;
	memcpy(now->leaves, (const char *)reply->data + sizeof now->all, leaves_bytes);
	now->at_ns = weft_clock_now(weft_clock_real());
	watching->status = 0;
}

/* ---- for programs: sums ---- */

struct figure {
	const char *key;
	uint64_t value;
};

static void put(json_t *object, const struct figure *figures, size_t count)
{
	for (size_t i = 0; i < count; i++)
		json_object_set_new(object, figures[i].key, json_integer((json_int_t)figures[i].value));
}

static json_t *leaf_json(const struct weft_switch_leaf *leaf)
{
	const struct figure figures[] = {
		{"pid", (uint64_t)leaf->pid},
		{"uid", leaf->uid},
		{"ports", leaf->ports},
		{"routes", leaf->routes},
		{"sent_packets", leaf->tx_packets},
		{"sent_bytes", leaf->tx_bytes},
		{"sent_dropped", leaf->tx_dropped},
		{"received_packets", leaf->rx_packets},
		{"received_bytes", leaf->rx_bytes},
		{"received_dropped", leaf->rx_dropped},
		{"held_bytes", leaf->lent_bytes},
	};
	json_t *object = json_pack("{s:s}", "name", leaf->name);

	put(object, figures, sizeof figures / sizeof *figures);
	return object;
}

static void print_json(const struct leaf_table *now)
{
	const struct weft_net_stats *net = &now->all.stats.net;
	const struct figure figures[] = {
		{"quota_bytes", now->all.stats.leaf_quota_bytes},
		{"sent_packets", net->tx_packets},
		{"sent_dropped", net->tx_dropped},
		{"received_packets", net->rx_packets},
		{"received_dropped", net->rx_dropped},
		{"full", net->tx_full},
		{"copies", net->copies},
		{"copied_bytes", net->copied_bytes},
	};
	json_t *leaves = json_array(),
	       *all = json_pack("{s:s,s:o}", "address", now->all.stats.address, "leaves", leaves);

	put(all, figures, sizeof figures / sizeof *figures);
	for (unsigned int i = 0; i < now->all.leaf_count; i++)
		json_array_append_new(leaves, leaf_json(&now->leaves[i]));
	dump_json(all, JSON_COMPACT);
}

/* ---- for people: what there was since the last answer, each second ---- */

struct row {
	const struct weft_switch_leaf *leaf;
	double sent, sent_bytes, sent_dropped, received, received_bytes, received_dropped;
};

static double rate(const struct leaf_watch *watching, uint64_t now, uint64_t before)
{
	return now > before ? (double)(now - before) * 1e9 / (double)(watching->now.at_ns - watching->before.at_ns) : 0;
}

static struct row row_of(const struct leaf_watch *watching, const struct weft_switch_leaf *leaf)
{
	struct row row = {.leaf = leaf};

	for (unsigned int i = 0; i < watching->before.all.leaf_count; i++) {
		const struct weft_switch_leaf *old = &watching->before.leaves[i];

		if (old->pid != leaf->pid || strcmp(old->name, leaf->name) != 0)
			continue;
		row.sent = rate(watching, leaf->tx_packets, old->tx_packets);
		row.sent_bytes = rate(watching, leaf->tx_bytes, old->tx_bytes);
		row.sent_dropped = rate(watching, leaf->tx_dropped, old->tx_dropped);
		row.received = rate(watching, leaf->rx_packets, old->rx_packets);
		row.received_bytes = rate(watching, leaf->rx_bytes, old->rx_bytes);
		row.received_dropped = rate(watching, leaf->rx_dropped, old->rx_dropped);
		break;
	}
	return row;
}

/* Who keeps the member busiest comes first. */
static int compare(const void *left, const void *right)
{
	const struct row *one = left, *other = right;
	double costs = one->sent + one->sent_dropped + one->received + one->received_dropped;
	double other_costs = other->sent + other->sent_dropped + other->received + other->received_dropped;

	return costs != other_costs ? (costs < other_costs) - (costs > other_costs)
				    : strcmp(one->leaf->name, other->leaf->name);
}

static void print_table(const struct leaf_watch *watching)
{
	const struct weft_switch_stats *now = &watching->now.all.stats, *before = &watching->before.all.stats;
	unsigned int count = watching->now.all.leaf_count;
	json_t *table = table_new(
		"NAME\t>PID\t>SENT/s\t>MB/s\t>DROPPED/s\t>RECEIVED/s\t>MB/s\t>DROPPED/s\t>HOLDS\t>PORTS\t>ROUTES");
	struct row rows[WEFT_SWITCH_LEAVES_MAX];

	for (unsigned int i = 0; i < count; i++)
		rows[i] = row_of(watching, &watching->now.leaves[i]);
	qsort(rows, count, sizeof *rows, compare);
	if (isatty(STDOUT_FILENO))
		fputs("\033[H\033[J", stdout);
	printf("%s is used by %u", now->address, count);
	if (watching->before.at_ns)
		printf(": %.0f packets/s sent, %.0f received; full %.0f times/s",
		       rate(watching, now->net.tx_packets, before->net.tx_packets),
		       rate(watching, now->net.rx_packets, before->net.rx_packets),
		       rate(watching, now->net.tx_full, before->net.tx_full));
	putchar('\n');
	for (const struct row *row = rows; row < rows + count; row++)
		table_row(table, "%s\t%lld\t%.0f\t%.1f\t%.0f\t%.0f\t%.1f\t%.0f\t%.0f%%\t%u\t%u", row->leaf->name,
			  (long long)row->leaf->pid, row->sent, row->sent_bytes / 1e6, row->sent_dropped, row->received,
			  row->received_bytes / 1e6, row->received_dropped,
			  100.0 * (double)row->leaf->lent_bytes / (double)now->leaf_quota_bytes, row->leaf->ports,
			  row->leaf->routes);
	table_print(table, 0);
}

/* ---- asking ---- */

static int ask(struct leaf_watch *watching, struct weft_worker *worker)
{
	int rc;

	watching->status = 1;
	rc = weft_request(watching->sender, "", 0, weft_clock_now(weft_worker_clock(worker)) + PATIENCE_NS, on_answer,
			  watching, NULL);
	while (rc == 0 && watching->status == 1 && !stream_interrupted)
		weft_worker_turn(worker, WEFT_NEVER);
	return rc < 0 ? rc : watching->status;
}

static int watch(struct leaf_watch *watching, struct weft_worker *worker)
{
	while (!stream_interrupted) {
		uint64_t next_ns = weft_clock_now(weft_worker_clock(worker)) + EACH_NS;
		int rc = ask(watching, worker);

		if (rc == -WEFT_EAGAIN)
			continue;
		if (rc < 0)
			return weft_set_error(rc, "the member does not answer: %s", weft_error_text(rc));
		if (watching->json)
			print_json(&watching->now);
		else
			print_table(watching);
		if (flush_output(0))
			return weft_set_error(WEFT_EIO, "standard output cannot be written");
		while (!stream_interrupted && weft_clock_now(weft_worker_clock(worker)) < next_ns)
			weft_worker_turn(worker, next_ns);
	}
	return 0;
}

int leaves_watch(const char *member, bool json)
{
	static struct leaf_watch watching;
	struct weft_channel *channel;
	struct weft_worker *worker;
	struct weft_node_opts opts;
	struct weft_node *node;
	int rc;

	watching.json = json;
	stream_check_name(member, false);
	stream_catch_signals();
	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	opts.listen = opts.peers = opts.share = "none";
	rc = weft_node_open(&opts, &node);
	if (rc < 0)
		return command_fail();
	worker = weft_node_worker(node, 0);
	rc = weft_channel_open(node, WEFT_SWITCH_CHANNEL, NULL, &channel);
	if (rc == 0)
		rc = weft_sender_open(worker, channel, member, NULL, &watching.sender);
	if (rc == 0)
		rc = stream_sender_wait(watching.sender, weft_clock_now(weft_clock_real()) + PATIENCE_NS);
	if (rc < 0 && !stream_interrupted)
		weft_set_error(
			rc, "nobody shares a network as \"%s\" on this machine and as this user: %s; `weft share` does",
			member, weft_error_text(rc));
	else if (rc == 0)
		rc = watch(&watching, worker);
	rc = rc < 0 && !stream_interrupted ? command_fail() : 0;
	weft_node_close(&node);
	return stream_interrupted ? 128 + (int)stream_interrupted : rc;
}
