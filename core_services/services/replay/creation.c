/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/creation.h"

#include "client/members_request.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#define QUERY_NS REPLAY_SECOND_NS
#define BACKOFF_MIN_NS (REPLAY_SECOND_NS / 20)
#define BACKOFF_MAX_NS (2 * REPLAY_SECOND_NS)
#define POLL_NS (REPLAY_SECOND_NS / 200)
#define NAMED_HOSTS_MAX 3u

static void name_hosts(struct recording_creation *creation, const struct weft_value *missing)
{
	char *end = creation->obstacle;
	size_t count = 0;

	for (struct weft_value host; (host = weft_value_at(missing, count)).type == WEFT_VALUE_STRING; count++)
		if (count < NAMED_HOSTS_MAX)
			end += sprintf(end, "%s%.63s", count ? ", " : "", host.string);
	if (count > NAMED_HOSTS_MAX)
		end += sprintf(end, " and %zu more", count - NAMED_HOSTS_MAX);
	if (count)
		stpcpy(end, " may not know of it: start or reconnect each host, or remove it with `weft leave`");
}

/* The comparison spares the key of a recording that was created again meanwhile. */
static int complete(const struct recording_creation *creation)
{
	const struct weft_config_compare compare = {WEFT_CONFIG_IF_REVISION, creation->path,
						    .revision = creation->revision};
	const struct weft_config_op op = {.action = WEFT_CONFIG_DELETE, .path = creation->path};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, &compare, 1, &op, 1, 0};

	return weft_config_commit_async(creation->control, &txn, replay_now() + QUERY_NS, NULL, NULL);
}

/* The answer may be null, which only weft_value_from_yaml_notes takes, and only with a callback. */
static void ignore_null(const char *path, const char *message, void *user)
{
	(void)path, (void)message, (void)user;
}

static int take_reply(struct recording_creation *creation, const char *text)
{
	struct weft_value *reply, missing;
	int rc = weft_value_from_yaml_notes(text, strlen(text), "the answer of the hosts", NULL, ignore_null, NULL,
					    &reply);

	if (rc < 0)
		return rc;
	missing = weft_value_find(reply, "missing");
	if (missing.type != WEFT_VALUE_LIST)
		rc = weft_set_error(WEFT_EPROTO, "weftd has not asked the hosts");
	else if (weft_value_at(&missing, 0).type == WEFT_VALUE_NONE)
		rc = complete(creation);
	else
		name_hosts(creation, &missing);
	weft_value_free(&reply);
	return rc;
}

static void end_query(struct recording_creation *creation, int rc)
{
	if (rc < 0)
		snprintf(creation->obstacle, sizeof creation->obstacle, "%s", weft_last_error());
	creation->error = rc;
	creation->state = CREATION_PENDING;
	creation->backoff_ns = MIN(MAX(2 * creation->backoff_ns, BACKOFF_MIN_NS), BACKOFF_MAX_NS);
	creation->query_ns = replay_now() + creation->backoff_ns;
}

static void on_reply(int status, char *reply, void *user)
{
	struct recording_creation *creation = user;

	*creation->obstacle = '\0';
	end_query(creation, status ?: take_reply(creation, reply));
	free(reply);
}

/* It extends the query "host", because an older weftd lets a query of an unknown kind time out. */
static void begin_query(struct recording_creation *creation, uint64_t created)
{
	int rc = creation->requester
			 ? 0
			 : weft__members_requester_open(creation->control, on_reply, creation, &creation->requester);

	if (rc < 0) {
		end_query(creation, rc);
		return;
	}
	snprintf(creation->request, sizeof creation->request,
		 "{\"op\":\"query\",\"kind\":\"host\",\"roster\":true,\"request\":{\"recording\":%" PRIu64
		 "},\"timeout_ns\":%" PRIu64 "}",
		 created, QUERY_NS);
	creation->state = CREATION_QUERYING;
	weft__members_request(creation->requester, creation->request, 0, replay_now() + 2 * QUERY_NS);
}

static int read_key(struct weft_control *control, const char *path, struct weft_config_entry *out)
{
	char buffer[4096];

	return weft_config_get(control, RECORDINGS_NAMESPACE, path, WEFT_CONFIG_STALE, buffer, sizeof buffer, out);
}

void weft__recording_creation_poll(struct recording_creation *creation, struct weft_control *control, const char *name)
{
	struct weft_config_entry pending, recording;
	int rc;

	if (creation->state == CREATION_COMPLETE)
		return;
	creation->control = control;
	rc = read_key(control, recording_pending_path(name, creation->path), &pending)
		     ?: read_key(control, name, &recording);
	if (rc == -WEFT_ENOENT) {
		weft__recording_creation_close(creation);
		creation->state = CREATION_COMPLETE;
	} else if (rc == 0 && creation->state != CREATION_QUERYING && replay_now() >= creation->query_ns) {
		creation->revision = pending.revision;
		begin_query(creation, recording.created);
	}
}

void weft__recording_creation_close(struct recording_creation *creation)
{
	if (creation->requester)
		weft__members_requester_close(&creation->requester);
	if (creation->state == CREATION_QUERYING)
		creation->state = CREATION_PENDING;
}

int weft__recording_creation_wait(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	struct recording_creation creation = {0};

	for (;;) {
		weft__recording_creation_poll(&creation, control, name);
		if (creation.state == CREATION_COMPLETE)
			return 0;
		if (creation.error == -WEFT_ECONNREFUSED || replay_now() >= deadline_ns)
			break;
		weft_worker_turn(weft_control_worker(control), MIN(replay_now() + POLL_NS, deadline_ns));
	}
	weft__recording_creation_close(&creation);
	return weft_set_error(creation.error == -WEFT_ECONNREFUSED ? WEFT_ECONNREFUSED : WEFT_ETIMEDOUT,
			      "the recording %s exists, but is pending, because %s", name,
			      *creation.obstacle ? creation.obstacle : "the hosts have not confirmed it in time");
}
