/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks of `weft selftest --to`. Each address gets a node of its own, so that no other can stand in for it.
 */
#include "common/output.h"
#include "common/packet_loss.h"
#include "common/progress.h"
#include "selftest/selftest.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/histogram.h>
#include <weft_internal/link_log.h>

#define EVERY_SIZE_BYTES 9216u               /* the largest MTU */
#define SIZES_BUDGET_NS UINT64_C(8000000000) /* for the small sizes, and again for the large ones */
#define SMALL_BYTES 64u
#define LARGE_BYTES (1u << 20)
#define ROUND_TRIPS_MIN 500u /* enough to see a loss of 1% */
#define FAILOVER_FAULTS "cut=100,notice_us=1000"
#define FAILOVER_MESSAGES 300u /* well beyond the cut */
#define SAMPLE_WAIT_NS UINT64_C(5000000000)
#define MTU_SEARCH_SAMPLES 4u

/* One side's metrics of the path. All but is_sampled are 0 over verbs. */
struct counters {
	bool is_sampled;
	double sent, lost, mtu_bytes, route_mtu_bytes;
};

/* The check that is running. */
struct test {
	struct selftest_client *client;
	const char *address;
	json_t *entry; /* in the report */
	struct counters here, there;
};

/* Returns a result, or an error with a message. */
typedef int check_fn(struct test *test);

const char *selftest_result_name(enum selftest_result result)
{
	static const char *const names[] = {"skip", "ok", "warn", "fail"};

	return names[result];
}

static int WEFT_PRINTF(3, 4) conclude(struct test *test, enum selftest_result result, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	json_object_set_new(test->entry, "detail", json_vsprintf(format, args));
	va_end(args);
	return (int)result;
}

static double figure(struct test *test, const char *name, double value)
{
	json_object_set_new(test->entry, name, json_real(value));
	return value;
}

static struct counters read_counters(const json_t *metrics)
{
	double spurious = real_field(metrics, "weft_path_spurious_losses_total");

	return (struct counters){.is_sampled = json_object_get(metrics, "weft_path_info") != NULL,
				 .sent = real_field(metrics, "weft_path_sent_packets_total"),
				 .lost = real_field(metrics, "weft_path_lost_packets_total") - spurious,
				 .mtu_bytes = real_field(metrics, "weft_path_mtu_bytes"),
				 .route_mtu_bytes = real_field(metrics, "weft_path_route_mtu_bytes")};
}

static int fetch_counters(struct test *test)
{
	int rc = selftest_sync(test->client);
	json_t *own = selftest_counters(test->client->peer);

	test->here = read_counters(own);
	test->there = read_counters(json_object_get(test->client->status, "counters"));
	json_decref(own);
	return rc;
}

static bool is_newer(const struct counters *now, const struct counters *before)
{
	return now->is_sampled && (now->sent == 0 || now->sent > before->sent);
}

/* Workers sample their paths ten times a second. Each fetch sends packets, so a new sample has a higher count. */
static int refresh_counters(struct test *test)
{
	uint64_t end_ns = selftest_now() + SAMPLE_WAIT_NS;
	int rc = fetch_counters(test);
	struct counters here = test->here, there = test->there;

	while (rc == 0 && !(is_newer(&test->here, &here) && is_newer(&test->there, &there)) && selftest_now() < end_ns)
		rc = fetch_counters(test);
	return rc;
}

/* ---- the checks ---- */

static int check_connect(struct test *test)
{
	json_t *degraded = json_array();
	const char *text;
	int rc = selftest_connect(test->client, test->address, NULL);

	for (unsigned int i = 0; test->client->node && (text = weft_node_degraded(test->client->node, i)); i++)
		json_array_append_new(degraded, json_string(text));
	json_object_set_new(test->entry, "degraded", degraded);
	return rc < 0 ? rc : conclude(test, SELFTEST_OK, "\"%s\" answers", test->client->peer);
}

/* All sizes together are over 100 MB each way, so a slow link gets fewer. */
static int check_sizes(struct test *test)
{
	size_t max_bytes = test->client->opts->size_max_bytes, every_bytes = MIN(max_bytes, EVERY_SIZE_BYTES);
	uint64_t end_ns = selftest_now() + SIZES_BUDGET_NS;
	size_t len = 0, done_bytes = 0;
	int rc = 0;

	for (; rc == 0 && len <= every_bytes && selftest_now() < end_ns; len += SELFTEST_BATCH) {
		done_bytes = MIN(len + SELFTEST_BATCH - 1, every_bytes);
		rc = selftest_echo(test->client, len, (unsigned int)(done_bytes + 1 - len));
	}
	end_ns += len > every_bytes ? SIZES_BUDGET_NS : 0;
	for (len = 16384; rc == 0 && done_bytes < max_bytes && selftest_now() < end_ns; len *= 2) {
		size_t first_bytes = MIN(len, max_bytes) - 1;

		done_bytes = MIN(len + 1, max_bytes);
		rc = selftest_echo(test->client, first_bytes, (unsigned int)(done_bytes + 1 - first_bytes));
	}
	if (rc < 0)
		return rc;
	if (done_bytes < max_bytes)
		return conclude(test, SELFTEST_WARN,
				"0 to %zu bytes come back unchanged; the link is too slow to check larger messages",
				done_bytes);
	return conclude(test, SELFTEST_OK, "0 to %zu bytes come back unchanged", max_bytes);
}

static bool is_narrowed(const struct test *test)
{
	return test->here.mtu_bytes < test->here.route_mtu_bytes || test->there.mtu_bytes < test->there.route_mtu_bytes;
}

static int check_mtu(struct test *test)
{
	const struct counters *here = &test->here, *there = &test->there;
	int rc = selftest_echo(test->client, SELFTEST_MTU_TEST_BYTES, 1);

	if (rc == 0)
		rc = refresh_counters(test);
	/* Path MTU discovery may still be searching, and its probes would count as loss. */
	for (unsigned int i = 0; rc == 0 && is_narrowed(test) && i < MTU_SEARCH_SAMPLES; i++)
		rc = refresh_counters(test);
	if (rc < 0)
		return rc;
	if (here->mtu_bytes == 0 || there->mtu_bytes == 0)
		return conclude(test, SELFTEST_SKIP, "no packet sizes: the driver is verbs, or metrics are off");
	figure(test, "payload_to_listener_bytes", here->mtu_bytes);
	figure(test, "payload_from_listener_bytes", there->mtu_bytes);
	if (is_narrowed(test))
		return conclude(test, SELFTEST_WARN,
				"packets carry only %.0f of %.0f bytes to the listener and %.0f of %.0f back: set the "
				"same MTU on all hosts and switches",
				here->mtu_bytes, here->route_mtu_bytes, there->mtu_bytes, there->route_mtu_bytes);
	return conclude(test, SELFTEST_OK, "packets carry %.0f bytes to the listener and %.0f back", here->mtu_bytes,
			there->mtu_bytes);
}

static int check_latency(struct test *test)
{
	uint64_t now_ns = selftest_now(), end_ns = now_ns + test->client->opts->duration_ns;
	struct weft_histogram *round_trips = NULL;
	int rc = weft_histogram_open(&round_trips);

	for (unsigned int count = 0; rc == 0 && (now_ns < end_ns || count < ROUND_TRIPS_MIN); count++) {
		uint64_t start_ns = selftest_now();

		rc = selftest_echo(test->client, SMALL_BYTES, 1);
		now_ns = selftest_now();
		weft_histogram_record(round_trips, now_ns - start_ns);
	}
	if (rc == 0) {
		double median_ns = figure(test, "p50_ns", (double)weft_histogram_percentile(round_trips, 50));
		double p99_ns = figure(test, "p99_ns", (double)weft_histogram_percentile(round_trips, 99));

		rc = conclude(test, SELFTEST_OK, "round trip %.1f us, p99 %.1f us", median_ns / 1e3, p99_ns / 1e3);
	}
	weft_histogram_close(&round_trips);
	return rc;
}

/* Since the MTU check. The latency check in between is too light to cause congestion. */
static int check_loss(struct test *test)
{
	double sent_before = test->here.sent + test->there.sent, lost_before = test->here.lost + test->there.lost;
	int rc = refresh_counters(test);
	double sent = test->here.sent + test->there.sent - sent_before;
	double lost = MAX(test->here.lost + test->there.lost - lost_before, 0), percent;

	if (rc < 0)
		return rc;
	if (test->here.sent == 0 || test->there.sent == 0 || sent <= 0)
		return conclude(test, SELFTEST_SKIP, "no packet counts: the driver is verbs, or metrics are off");
	figure(test, "sent_packets", sent);
	percent = figure(test, "lost_percent", loss_percent(lost, sent));
	if (percent > LOSS_WARN_PERCENT)
		return conclude(test, SELFTEST_WARN,
				"%.2f%% of %.0f packets are lost on an idle link: check cables and error counters",
				percent, sent);
	return conclude(test, SELFTEST_OK, "%.0f of %.0f packets are lost", lost, sent);
}

/* Streams for the duration, until the listener has all messages. */
static int stream(struct test *test, size_t len_bytes, double *per_second)
{
	uint64_t start_ns = selftest_now(), count = 0;
	int rc;

	do {
		rc = selftest_send(test->client, len_bytes);
		count++;
	} while (rc == 0 && !stream_interrupted && selftest_now() - start_ns < test->client->opts->duration_ns);
	if (rc == 0)
		rc = selftest_sync(test->client);
	*per_second = (double)count * 1e9 / (double)(selftest_now() - start_ns);
	return rc;
}

static int check_rate(struct test *test)
{
	double rate;
	int rc = stream(test, SMALL_BYTES, &rate);

	return rc < 0 ? rc
		      : conclude(test, SELFTEST_OK, "%.0f messages/s of %u bytes",
				 figure(test, "messages_per_second", rate), SMALL_BYTES);
}

static int check_throughput(struct test *test)
{
	size_t len_bytes = MIN(test->client->opts->size_max_bytes, LARGE_BYTES);
	double rate;
	int rc = stream(test, len_bytes, &rate);

	return rc < 0 ? rc
		      : conclude(test, SELFTEST_OK, "%.1f Mbit/s with messages of %zu bytes",
				 figure(test, "bytes_per_second", rate * (double)len_bytes) * 8 / 1e6, len_bytes);
}

/* A numbered message, which must survive a failover, and a request, which may not. */
static int exchange(struct selftest_client *client)
{
	int rc = selftest_send(client, SMALL_BYTES);

	if (rc == 0)
		rc = selftest_echo(client, SMALL_BYTES, 1);
	return rc == -WEFT_EPEERRESET ? selftest_echo(client, SMALL_BYTES, 1) : rc;
}

static int check_failover(struct test *test)
{
	uint64_t gap_ns = 0;
	bool is_broken = false;
	int rc;

	if (!strchr(strchrnul(test->address, ':'), '+'))
		return conclude(test, SELFTEST_SKIP, "needs two addresses that work");
	rc = selftest_connect(test->client, test->address, FAILOVER_FAULTS);
	for (unsigned int i = 0; rc == 0 && !is_broken && i < FAILOVER_MESSAGES; i++) {
		uint64_t start_ns, passed_ns;

		is_broken = selftest_has_logged(LINK_LOG_BROKEN "fault+");
		start_ns = selftest_now();
		rc = exchange(test->client);
		passed_ns = selftest_now() - start_ns;
		gap_ns = MAX(gap_ns, passed_ns);
	}
	if (rc == 0)
		rc = selftest_sync(test->client);
	if (rc < 0)
		return rc;
	if (!is_broken)
		return conclude(test, SELFTEST_FAIL, "the link did not start at the first address");
	return conclude(test, SELFTEST_OK, "no message is lost; the longest gap is %.1f ms",
			figure(test, "gap_ns", (double)gap_ns) / 1e6);
}

/* ---- running them ---- */

static enum selftest_result run_check(struct test *test, const char *name, check_fn *check, json_t *checks)
{
	const char *detail;
	int result;

	test->entry = json_pack("{s:s,s:o*}", "name", name, "address", json_string(test->address));
	progress_say("checking %s", name);
	result = check(test);
	progress_clear();
	if (stream_interrupted)
		result = conclude(test, SELFTEST_FAIL, "interrupted");
	else if (result < 0)
		result = conclude(test, SELFTEST_FAIL, "%s", weft_last_error());
	json_object_set_new(test->entry, "result", json_string(selftest_result_name(result)));
	detail = json_string_value(json_object_get(test->entry, "detail"));
	if (!test->client->opts->json) {
		print_columns((int[]){-4, -10, 0}, "%s\t%s\t%s", selftest_result_name(result), name, detail ?: "");
		fflush(stdout);
	}
	json_array_append_new(checks, test->entry);
	return result;
}

static enum selftest_result check_address(struct selftest_client *client, const char *address, json_t *checks)
{
	static const struct {
		const char *name;
		check_fn *run;
	} all[] = {{"connect", check_connect},      {"sizes", check_sizes}, {"mtu", check_mtu},
		   {"latency", check_latency},      {"loss", check_loss},   {"rate", check_rate},
		   {"throughput", check_throughput}};
	struct test test = {.client = client, .address = address};
	enum selftest_result worst = SELFTEST_OK;

	if (!client->opts->json)
		printf("%s\n", address);
	for (size_t i = 0; i < sizeof all / sizeof *all && worst != SELFTEST_FAIL; i++) {
		enum selftest_result result = run_check(&test, all[i].name, all[i].run, checks);

		worst = MAX(worst, result);
	}
	selftest_disconnect(client);
	return worst;
}

enum selftest_result selftest_run(struct selftest_client *client, json_t *checks)
{
	char address[STREAM_PEERS_MAX], working[STREAM_PEERS_MAX] = "";
	struct test test = {.client = client, .address = working};
	enum selftest_result worst = SELFTEST_OK, result;
	size_t len = 0;

	for (const char *at = client->opts->to; at && !stream_interrupted;) {
		const char *colon = strchrnul(at, ':'), *end = colon + strcspn(colon, "+,"); /* "fault+udp:" is one */

		snprintf(address, sizeof address, "%.*s", (int)(end - at), at);
		at = *end ? end + 1 : NULL;
		result = check_address(client, address, checks);
		worst = MAX(worst, result);
		if (result != SELFTEST_FAIL) /* no longer than --to, which fits */
			len += (size_t)snprintf(working + len, sizeof working - len, "%s%s", len ? "+" : "", address);
	}
	if (stream_interrupted)
		return SELFTEST_FAIL;
	result = run_check(&test, "failover", check_failover, checks);
	selftest_disconnect(client);
	return MAX(worst, result);
}
