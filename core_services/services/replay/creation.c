/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/creation.h"

#include "client/members_request.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <weft/log.h>

/*
 * A host that is cut off leaves no unrecorded markers until its lease ends, after up to 2.5 s plus two election timeouts. The
 * wait outlasts that.
 */
#define WAIT_NS (4 * REPLAY_SECOND_NS)
#define ELECTION_NS (REPLAY_SECOND_NS * 3 / 10) /* the default, which WAIT_NS includes */
#define SAVE_NS (2 * REPLAY_SECOND_NS)
#define QUERY_NS REPLAY_SECOND_NS
#define BACKOFF_MIN_NS (REPLAY_SECOND_NS / 20)
#define BACKOFF_MAX_NS (2 * REPLAY_SECOND_NS)
#define POLL_NS (REPLAY_SECOND_NS / 200)
#define NAMED_HOSTS_MAX 3u

static size_t count_hosts(const struct weft_value *hosts)
{
	size_t count = 0;

	while (hosts->type == WEFT_VALUE_LIST && weft_value_at(hosts, count).type == WEFT_VALUE_STRING)
		count++;
	return count;
}

static void warn(const struct recording_creation *creation)
{
	size_t count = creation->hosts ? count_hosts(creation->hosts) : 0;
	char names[NAMED_HOSTS_MAX * 65 + 32], *end = names;

	for (size_t i = 0; i < MIN(count, NAMED_HOSTS_MAX); i++)
		end += sprintf(end, "%s%.63s", i ? ", " : "", weft_value_at(creation->hosts, i).string);
	if (count > NAMED_HOSTS_MAX)
		sprintf(end, " and %zu more", count - NAMED_HOSTS_MAX);
	if (count)
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"the recording %s is not confirmed by %s: what those hosts publish is not recorded until they are back",
			creation->name, names);
	else
		weft_log(WEFT_LOG_WARN, "fallback", "cannot check that all hosts know of the recording %s: %s",
			 creation->name, *creation->error ? creation->error : "no answer came in time");
}

static bool is_new(const struct recording_creation *creation)
{
	return creation->entry && recording_pending_is_new(&creation->entry->value);
}

/* The commit is retried, so each cause is logged once. A conflict means that another creator has stored the key. */
static void on_saved(int status, const struct weft_config_result *result, void *user)
{
	struct recording_creation *creation = user;

	(void)result;
	if (status == 0 || status == -WEFT_ECONFLICT || status == creation->logged_status || !is_new(creation))
		return;
	creation->logged_status = status;
	weft_log(WEFT_LOG_WARN, "fallback",
		 "the recorder is not ready until the store has the confirmations of the recording %s: %s",
		 creation->name, weft_last_error());
}

/* With a deadline, it waits for the commit. The comparison spares a key that has changed meanwhile. */
static int save(struct recording_creation *creation, uint64_t deadline_ns)
{
	const struct weft_config_compare compare = {WEFT_CONFIG_IF_REVISION, creation->path,
						    .revision = creation->entry->revision};
	struct weft_config_op ops[] = {{.action = WEFT_CONFIG_DELETE, .path = creation->path},
				       {WEFT_CONFIG_SET, creation->loss_path,
					.value = weft_value_integer((int64_t)creation->entry->revision)}};
	const struct weft_config_txn txn = {RECORDINGS_NAMESPACE, &compare, 1, ops, creation->has_loss ? 2 : 1, 0};
	int rc;

	if (!creation->hosts || count_hosts(creation->hosts))
		ops[0] = (struct weft_config_op){WEFT_CONFIG_SET, creation->path,
						 .value = creation->hosts ? *creation->hosts
									  : weft_value_boolean(false)};
	creation->is_save_due = false;
	creation->save_ns = replay_now() + QUERY_NS;
	/* After a failure, the next query finds the key outdated again. */
	if (deadline_ns)
		return weft_config_commit(creation->control, &txn, deadline_ns, NULL);
	rc = weft_config_commit_async(creation->control, &txn, creation->save_ns, on_saved, creation);
	if (rc < 0)
		on_saved(rc, NULL, creation);
	return rc;
}

static bool has_host(const struct weft_value *hosts, const char *host)
{
	for (size_t i = 0, count = count_hosts(hosts); i < count; i++)
		if (strcmp(weft_value_at(hosts, i).string, host) == 0)
			return true;
	return false;
}

static bool is_unconfirmed(const struct weft_value *stored, const char *host)
{
	return stored->type != WEFT_VALUE_LIST || has_host(stored, host);
}

/* Nothing is promised until a creator has replaced the key's first value, or could have. */
static bool is_being_created(const struct recording_creation *creation)
{
	return is_new(creation) && replay_now() < creation->wait_ns;
}

/* Whether an unconfirmed host has a marker that fits the pattern, is too old to have markers, or has left without an answer. */
static bool finds_loss(const struct recording_creation *creation, const struct weft_value *answers,
		       const struct weft_value *missing)
{
	const struct weft_value *stored = &creation->entry->value;
	/* Until the list is stored, only this process knows which hosts have confirmed in time. */
	const struct weft_value *unconfirmed = stored->type != WEFT_VALUE_LIST && creation->hosts ? creation->hosts
												  : stored;
	const char *host;

	if (unconfirmed != stored && creation->has_loss)
		return true;
	for (size_t i = 0; (host = weft_value_key(answers, i)); i++) {
		struct weft_value answer = weft_value_at(answers, i), filter = weft_value_find(&answer, "unrecorded");

		if (filter.type == WEFT_VALUE_STRING && strtoull(filter.string, NULL, 16) & creation->filter &&
		    is_unconfirmed(unconfirmed, host))
			return true;
	}
	for (size_t i = 0, count = count_hosts(stored); i < count; i++) {
		struct weft_value answer;

		host = weft_value_at(stored, i).string;
		answer = weft_value_find(answers, host);
		if (!has_host(missing, host) && weft_value_find(&answer, "unrecorded").type != WEFT_VALUE_STRING)
			return true;
	}
	return false;
}

/* A lease uses the shortest election timeout of the voters, so that of any voter that answers is long enough. */
static void extend_wait(struct recording_creation *creation, const struct weft_value *answers)
{
	for (size_t i = 0; creation->wait_ns && weft_value_key(answers, i); i++) {
		struct weft_value answer = weft_value_at(answers, i),
				  election = weft_value_find(&answer, "election_ns");

		if (election.type == WEFT_VALUE_INTEGER && election.integer > (int64_t)ELECTION_NS)
			creation->wait_ns = MAX(creation->wait_ns,
						creation->began_ns + WAIT_NS +
							2 * ((uint64_t)election.integer - ELECTION_NS));
	}
}

/* A confirmation is final, so the stored list only shrinks, even if the recorders reach different hosts. */
static int take_missing(struct recording_creation *creation, const struct weft_value *missing)
{
	size_t count = count_hosts(missing), kept = 0;
	struct weft_value *names = calloc(count + 1, sizeof *names);
	int rc;

	if (!names)
		return weft_set_error(WEFT_ENOMEM, "no memory for the list of hosts");
	for (size_t i = 0; i < count; i++)
		if (is_unconfirmed(&creation->entry->value, weft_value_at(missing, i).string))
			names[kept++] = weft_value_at(missing, i);
	weft_value_free(&creation->hosts);
	rc = weft_value_list(names, kept, &creation->hosts);
	creation->is_save_due = rc == 0 && (!kept || !weft_value_equal(creation->hosts, &creation->entry->value));
	free(names);
	return rc;
}

/* The answer may be null, which only weft_value_from_yaml_notes takes, and only with a callback. */
static void ignore_null(const char *path, const char *message, void *user)
{
	(void)path, (void)message, (void)user;
}

static int take_reply(struct recording_creation *creation, const char *text)
{
	struct weft_value *reply, missing, answers;
	int rc = weft_value_from_yaml_notes(text, strlen(text), "the answer of the hosts", NULL, ignore_null, NULL,
					    &reply);

	if (rc < 0)
		return rc;
	missing = weft_value_find(reply, "missing");
	answers = weft_value_find(reply, "answer");
	extend_wait(creation, &answers);
	creation->has_loss = !is_being_created(creation) && finds_loss(creation, &answers, &missing);
	rc = missing.type == WEFT_VALUE_LIST ? take_missing(creation, &missing)
					     : weft_set_error(WEFT_EPROTO, "weftd has not asked the hosts");
	if (creation->entry->value.type == WEFT_VALUE_LIST) /* another creator has waited */
		creation->wait_ns = 0;
	weft_value_free(&reply);
	return rc;
}

static void end_query(struct recording_creation *creation, int rc)
{
	if (rc < 0)
		snprintf(creation->error, sizeof creation->error, "%s", weft_last_error());
	creation->is_querying = false;
	creation->backoff_ns = MIN(MAX(2 * creation->backoff_ns, BACKOFF_MIN_NS), BACKOFF_MAX_NS);
	/* A host that returns while the creator waits should not be named as unconfirmed. */
	creation->query_ns = replay_now() + (is_being_created(creation) ? MIN(creation->backoff_ns, WAIT_NS / 10)
									: creation->backoff_ns);
}

static void on_reply(int status, char *reply, void *user)
{
	end_query(user, status ?: take_reply(user, reply));
	free(reply);
}

/* It extends the query "host", because an older weftd lets a query of an unknown kind time out. */
static void format_request(struct recording_creation *creation, uint64_t created)
{
	const struct weft_value *stored = &creation->entry->value;
	size_t count = count_hosts(stored), len = 0;
	char names[sizeof creation->request - 160];

	/* A host may stay down for long, so the others are not asked again, unless the list is too long. */
	for (size_t i = 0; i < count && len < sizeof names; i++)
		len += (size_t)snprintf(names + len, sizeof names - len, "%s\"%s\"%s", i ? "," : "[",
					weft_value_at(stored, i).string, i + 1 < count ? "" : "]");
	snprintf(creation->request, sizeof creation->request,
		 "{\"op\":\"query\",\"kind\":\"host\",\"roster\":%s,\"request\":{\"recording\":%" PRIu64
		 "},\"timeout_ns\":%" PRIu64 "}",
		 count && len < sizeof names ? names : "true", created, QUERY_NS);
}

int weft__recording_pending_fetch(struct weft_control *control, const char *name, uint64_t created,
				  struct weft_config_entry **out)
{
	char path[VIEW_PATH_BYTES];
	struct weft_config_entry *entry;
	int rc = weft_config_fetch(control, RECORDINGS_NAMESPACE, recording_pending_path(name, path), WEFT_CONFIG_STALE,
				   0, &entry);

	if (rc < 0)
		return rc;
	if (entry->revision < created) { /* an older release has ended a recording, and left the key */
		free(entry);
		return -WEFT_ENOENT;
	}
	*out = entry;
	return 0;
}

static void begin_query(struct recording_creation *creation)
{
	struct weft_config_entry recording, *entry = NULL;
	struct weft_value pattern;
	char buffer[4096];
	int rc = weft_config_get(creation->control, RECORDINGS_NAMESPACE, creation->name, WEFT_CONFIG_STALE, buffer,
				 sizeof buffer, &recording);

	rc = rc ?: weft__recording_pending_fetch(creation->control, creation->name, recording.created, &entry);
	if (entry) {
		creation->is_save_due &= creation->entry && creation->entry->revision == entry->revision;
		free(creation->entry);
		creation->entry = entry;
	}
	if (rc == -WEFT_ENOENT) {
		weft__recording_creation_close(creation);
		creation->state = CREATION_COMPLETE;
		return;
	}
	if (rc == 0 && !creation->requester)
		rc = weft__members_requester_open(creation->control, on_reply, creation, &creation->requester);
	if (rc != 0) {
		end_query(creation, rc);
		return;
	}
	pattern = weft_value_find(&recording.value, "pattern");
	creation->filter = weft__topic_loss_filter(pattern.type == WEFT_VALUE_STRING ? pattern.string : ">");
	format_request(creation, recording.created);
	creation->is_querying = true;
	weft__members_request(creation->requester, creation->request, 0, replay_now() + 2 * QUERY_NS);
}

void weft__recording_creation_init(struct recording_creation *creation, const char *name)
{
	*creation = (struct recording_creation){CREATION_WAITING, .name = name, .began_ns = replay_now()};
	creation->wait_ns = creation->began_ns + WAIT_NS;
	recording_pending_path(name, creation->path);
	recording_loss_path(name, creation->loss_path);
}

/* deadline_ns: as in save, whose error it returns. */
static int advance(struct recording_creation *creation, struct weft_control *control, uint64_t deadline_ns)
{
	bool has_all = creation->hosts && !count_hosts(creation->hosts);

	creation->control = control;
	if (creation->state == CREATION_WAITING && (has_all || replay_now() >= creation->wait_ns)) {
		if (!has_all)
			warn(creation);
		creation->state = CREATION_PENDING;
	}
	if (creation->state == CREATION_PENDING && creation->hosts && creation->is_save_due &&
	    (has_all || !is_being_created(creation)))
		return save(creation, deadline_ns);
	if (creation->state != CREATION_COMPLETE && !creation->is_querying && replay_now() >= creation->query_ns)
		begin_query(creation);
	return 0;
}

void weft__recording_creation_poll(struct recording_creation *creation, struct weft_control *control)
{
	(void)advance(creation, control, 0);
	/* A recorder is not ready until the key's first value is replaced, so that must not depend on an answer of the hosts. */
	if (creation->state == CREATION_PENDING && is_new(creation) &&
	    replay_now() >= MAX(creation->wait_ns, creation->save_ns))
		(void)save(creation, 0);
}

void weft__recording_creation_close(struct recording_creation *creation)
{
	if (creation->requester)
		weft__members_requester_close(&creation->requester);
	weft_value_free(&creation->hosts);
	free(creation->entry);
	creation->entry = NULL;
	creation->is_querying = false;
}

int weft__recording_creation_wait(struct weft_control *control, const char *name, uint64_t deadline_ns)
{
	struct recording_creation creation;
	uint64_t end_ns; /* leaves time to store the unconfirmed hosts */
	int rc;

	weft__recording_creation_init(&creation, name);
	end_ns = deadline_ns - MIN((deadline_ns - MIN(deadline_ns, creation.began_ns)) / 4, SAVE_NS / 4);
	for (;;) {
		if (replay_now() >= end_ns && replay_now() < creation.wait_ns) { /* a host may not leave markers yet */
			creation.has_loss = !creation.hosts || count_hosts(creation.hosts);
			creation.wait_ns = 0;
		}
		rc = advance(&creation, control, MIN(replay_now() + SAVE_NS, deadline_ns));
		if (creation.state != CREATION_WAITING)
			break;
		weft_worker_turn(weft_control_worker(control), replay_now() + POLL_NS);
	}
	if (creation.state == CREATION_PENDING && !creation.hosts && is_new(&creation))
		rc = save(&creation, MIN(replay_now() + SAVE_NS, deadline_ns));
	/* Without the stored list, the next creator would ignore the markers of the hosts that have returned by then. */
	if (rc == -WEFT_ECONFLICT || (creation.hosts && !count_hosts(creation.hosts)))
		rc = 0;
	if (rc < 0)
		weft_set_error(-rc, "cannot store which hosts have not confirmed the recording %s, so set it again: %s",
			       name, weft_last_error());
	weft__recording_creation_close(&creation);
	return rc;
}
