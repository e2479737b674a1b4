/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The copies of a cluster-wide pin: `weft cache copies`, and --wait of put and pin.
 */
#include "cache/cache.h"

#include <string.h>
#include <sys/param.h>
#include <time.h>

#define FIRST_POLL_NS UINT64_C(10000000)
#define POLL_MAX_NS UINT64_C(500000000)
#define STALL_NS UINT64_C(15000000000) /* a spare host takes a copy within this time */

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

void cache_sleep(uint64_t duration_ns)
{
	nanosleep(&(struct timespec){.tv_nsec = (long)duration_ns}, NULL);
}

/* This host follows the configuration with a short delay, so its answer may be about an earlier state. Then: -WEFT_EAGAIN. */
static int describe(struct invocation *in, const char *pin, struct weft_cache_copies *copies)
{
	char label[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id;
	uint32_t wanted_count;
	int rc = cache_read_pin(in, pin, &wanted_count) ?: cache_resolve(in, pin, &id);

	*copies = (struct weft_cache_copies){.size = sizeof *copies};
	if (rc < 0)
		return rc;
	if (weft_blob_id_parse(pin, &id) == 0)
		pin = weft_blob_id_format(&id, label);
	rc = weft_cache_describe_copies(in->cache, pin, cache_deadline(in), copies);
	if (rc == -WEFT_ENOENT ||
	    (rc == 0 && (copies->wanted_count != wanted_count || memcmp(&copies->id, &id, sizeof id) != 0)))
		return weft_set_error(WEFT_EAGAIN, "this host has not applied the pin of %.200s yet", pin);
	return rc;
}

static int too_few(int code, const char *pin, const struct weft_cache_copies *copies)
{
	return weft_set_error(code, "%s%.100s has only %u durable cop%s: %s; the pin stays in force",
			      code == WEFT_ETIMEDOUT ? "timed out: " : "", pin, copies->durable_count,
			      copies->durable_count == 1 ? "y" : "ies",
			      *copies->missing ? copies->missing : "too few hosts can take one");
}

/* With id, it waits for the copies of that version. Otherwise it waits only for an answer about the current state. */
static int poll_copies(struct invocation *in, const char *pin, const struct weft_blob_id *id,
		       struct weft_cache_copies *copies)
{
	uint64_t active_ns = now_ns();

	for (uint64_t pause_ns = FIRST_POLL_NS;; pause_ns = MIN(pause_ns + pause_ns / 2, POLL_MAX_NS)) {
		int rc = describe(in, pin, copies);

		if (rc == 0 && id && memcmp(&copies->id, id, sizeof *id) != 0)
			return weft_set_error(WEFT_ECONFLICT,
					      "the name %s has changed again before its copies were complete", pin);
		if (rc != -WEFT_EAGAIN && (rc < 0 || !id || copies->is_complete))
			return rc;
		if (rc == 0 && copies->pending_count)
			active_ns = now_ns();
		if (now_ns() + 2 * pause_ns >= in->deadline_ns || now_ns() > active_ns + STALL_NS)
			return rc < 0 ? -WEFT_ETIMEDOUT
				      : too_few(now_ns() > active_ns + STALL_NS ? WEFT_EIO : WEFT_ETIMEDOUT, pin,
						copies);
		if (rc == 0)
			progress_say("waiting for copies: %u durable, %u in progress", copies->durable_count,
				     copies->pending_count);
		cache_sleep(pause_ns);
	}
}

int cache_await_copies(struct invocation *in, const char *pin, const struct weft_blob_id *id)
{
	struct weft_cache_copies copies;
	int rc = poll_copies(in, pin, id, &copies);

	progress_clear();
	return rc;
}

bool cache_has_pin(struct invocation *in, const char *name)
{
	struct weft_cache_copies copies = {.size = sizeof copies};
	int rc = weft_cache_describe_copies(in->cache, name, cache_deadline(in), &copies);

	return rc != -WEFT_ENOENT && rc != -WEFT_ENOTSUP && rc != -WEFT_EVERSION;
}

static int is_pinned(const struct weft_blob_info *info, void *user)
{
	(void)user;
	return info->pinned;
}

/* -WEFT_EAGAIN while the blob can be evicted. A version or pin that has been replaced meanwhile needs no protection. */
static int check_protection(struct invocation *in, const char *pin, const struct weft_blob_id *id)
{
	struct weft_cache_copies copies = {.size = sizeof copies};
	struct weft_blob_id current;
	int rc = weft_cache_describe_copies(in->cache, pin, cache_deadline(in), &copies);

	if (rc == -WEFT_EVERSION || (rc == -WEFT_ENOENT && !in->has_copies))
		return 0;
	if (rc < 0 && rc != -WEFT_ENOENT)
		return rc;
	if (rc == 0 && memcmp(&copies.id, id, sizeof *id) == 0 &&
	    (copies.is_complete || weft_cache_list(in->cache, id, is_pinned, NULL, cache_deadline(in)) > 0))
		return 0;
	return cache_resolve(in, pin, &current) ?: memcmp(&current, id, sizeof *id) != 0 ? 0 : -WEFT_EAGAIN;
}

int cache_await_protection(struct invocation *in, const char *pin, const struct weft_blob_id *id)
{
	uint64_t end_ns = MIN(in->deadline_ns, now_ns() + STALL_NS);

	for (uint64_t pause_ns = FIRST_POLL_NS;; pause_ns = MIN(pause_ns + pause_ns / 2, POLL_MAX_NS)) {
		int rc = check_protection(in, pin, id);

		if (rc != -WEFT_EAGAIN)
			return rc;
		if (now_ns() + pause_ns >= end_ns)
			return weft_set_error(
				WEFT_ETIMEDOUT,
				"timed out: the pin of %.200s does not protect the blob yet; see `weft cache copies`",
				pin);
		cache_sleep(pause_ns);
	}
}

void cache_mention_previous(struct invocation *in, const char *name)
{
	struct weft_cache_copies copies = {.size = sizeof copies};
	char reason[WEFT_ERROR_BYTES], id[WEFT_BLOB_ID_TEXT_BYTES];

	snprintf(reason, sizeof reason, "%s", weft_last_error());
	if (weft_cache_describe_copies(in->cache, name, cache_deadline(in), &copies) == 0 && copies.has_previous)
		weft_set_error(WEFT_ENOENT, "%s; to go back to the previous version, run: weft cache name %s %s",
			       reason, name, weft_blob_id_format(&copies.previous, id));
	else
		weft_set_error(WEFT_ENOENT, "%s", reason);
}

static int run_copies(struct invocation *in)
{
	char id[WEFT_BLOB_ID_TEXT_BYTES], previous[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_cache_copies copies;
	int rc = poll_copies(in, in->arguments[0], NULL, &copies);
	json_t *object;

	if (rc < 0)
		return cluster_status(rc);
	object = json_pack("{s:s, s:s, s:o, s:I, s:I, s:b, s:s, s:s?}", "pin", in->arguments[0], "id",
			   weft_blob_id_format(&copies.id, id), "copies",
			   copies.wanted_count == WEFT_CACHE_ALL_HOSTS ? json_string("all")
								       : json_integer(copies.wanted_count),
			   "durable", (json_int_t)copies.durable_count, "pending", (json_int_t)copies.pending_count,
			   "complete", copies.is_complete, "missing", copies.missing, "previous",
			   copies.has_previous ? weft_blob_id_format(&copies.previous, previous) : NULL);
	if (in->cluster.json || !object)
		print_json_line(object);
	else
		print_object(object);
	return 0;
}

static const struct argp_option copies_options[] = {CACHE_OPTIONS};
const struct subcommand cache_copies = {
	copies_options,
	"ID|NAME",
	"Show how many durable copies a cluster-wide pin has, and the previous version if one is kept.",
	1,
	1,
	false,
	run_copies};
