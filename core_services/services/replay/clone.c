/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/clone.h"

#include <inttypes.h>

#define FIRST_ANSWER_NS (REPLAY_SECOND_NS / 10)
#define CHECK_NS (10 * REPLAY_SECOND_NS)

int weft__recorder_clone_error(const struct recording *log)
{
	return weft_set_error(WEFT_EEXIST,
			      "%s is a copy of the directory of the running recorder %016" PRIx64
			      ": start this one in an empty directory",
			      log->dir.path, log->id);
}

static int receive(struct recorder_clone_check *check, const struct recording *log, uint64_t deadline_ns)
{
	const struct weft_topic_message *message;
	struct replay_answer answer;

	while (weft_subscriber_next_until(check->reader.replies, deadline_ns, &message) == 0)
		if (weft__reader_receive(&check->reader, message, &answer) && answer.next.recorder == log->id)
			return weft__recorder_clone_error(log);
	return 0;
}

int weft__recorder_clone_check_start(struct recorder_clone_check *check, const struct recording *log,
				     struct replay_server *server)
{
	struct replay_request *request = &check->reader.request;

	if (!log->count || weft__reader_open(&check->reader, server->topics, server->pattern) < 0)
		return 0;
	server->own_query = request->query.id;
	request->flags = REPLAY_PEER;
	request->recorder = log->id;
	request->query.since_ns = INT64_MAX; /* so that the reply is empty */
	weft__reader_ask(&check->reader, (struct replay_position){0}, false);
	check->end_ns = replay_now() + CHECK_NS;
	return receive(check, log, replay_now() + FIRST_ANSWER_NS);
}

int weft__recorder_clone_check_poll(struct recorder_clone_check *check, const struct recording *log, bool is_connected)
{
	int rc;

	if (!check->reader.requests)
		return 0;
	rc = receive(check, log, 0);
	if (!is_connected)
		check->end_ns = replay_now() + CHECK_NS;
	if (replay_now() >= check->end_ns)
		weft__reader_close(&check->reader);
	else if (replay_now() >= check->reader.retry_ns)
		weft__reader_repeat(&check->reader);
	return rc;
}
