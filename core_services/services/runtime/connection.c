/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/connection.h"

#include <stdlib.h>
#include <weft_internal/progress.h>

#define OPEN_TIMEOUT_NS UINT64_C(2000000000)
#define PAUSE_MS 1 /* after a user has left, before the progress thread takes over */

struct own_connection {
	const struct weft_control_opts *opts;
	pthread_mutex_t open_lock; /* for the next three */
	struct weft_control *control;
	unsigned int task_count;
	bool is_kept; /* it stays open without tasks */
	struct weft__progress progress;
};

int own_connection_create(const struct weft_control_opts *opts, struct own_connection **out)
{
	struct own_connection *connection = malloc(sizeof *connection);

	if (!connection)
		return weft_set_error(WEFT_ENOMEM, "no memory for weftd's control connection");
	*connection = (struct own_connection){.opts = opts, .open_lock = PTHREAD_MUTEX_INITIALIZER};
	*out = connection;
	return 0;
}

static void disconnect(struct own_connection *connection)
{
	weft__progress_stop(&connection->progress);
	weft_control_close(&connection->control);
	connection->progress = (struct weft__progress){0};
}

void own_connection_destroy(struct own_connection **connection)
{
	if (*connection && (*connection)->control)
		disconnect(*connection);
	free(*connection);
	*connection = NULL;
}

static struct weft_control *enter(struct own_connection *connection, bool is_task)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + OPEN_TIMEOUT_NS;
	struct weft_control *control;

	pthread_mutex_lock(&connection->open_lock);
	if (!connection->control && weft_control_open(connection->opts, deadline_ns, &connection->control) == 0 &&
	    weft__progress_start_worker(&connection->progress, weft_control_worker(connection->control), PAUSE_MS) < 0)
		weft_control_close(&connection->control);
	control = connection->control;
	connection->task_count += control && is_task;
	connection->is_kept |= control && !is_task;
	pthread_mutex_unlock(&connection->open_lock);
	if (control)
		own_connection_reenter(connection);
	return control;
}

struct weft_control *own_connection_enter(struct own_connection *connection)
{
	return enter(connection, false);
}

struct weft_control *own_connection_begin_task(struct own_connection *connection)
{
	return enter(connection, true);
}

void own_connection_reenter(struct own_connection *connection)
{
	weft__progress_enter_locked(&connection->progress);
}

void own_connection_leave(struct own_connection *connection)
{
	weft__progress_leave(&connection->progress);
}

void own_connection_end_task(struct own_connection *connection)
{
	own_connection_leave(connection);
	pthread_mutex_lock(&connection->open_lock);
	if (--connection->task_count == 0 && !connection->is_kept)
		disconnect(connection);
	pthread_mutex_unlock(&connection->open_lock);
}
