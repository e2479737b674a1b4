/* SPDX-License-Identifier: Apache-2.0 */
#include "runtime/connection.h"

#include <stdlib.h>
#include <weft_internal/progress.h>

#define OPEN_TIMEOUT_NS UINT64_C(2000000000)
#define PAUSE_MS 1 /* after a user has left, before the progress thread takes over */

struct own_connection {
	const struct weft_control_opts *opts;
	pthread_mutex_t open_lock; /* for control, which does not change once it is set */
	struct weft_control *control;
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

void own_connection_destroy(struct own_connection **connection)
{
	if (*connection && (*connection)->control) {
		weft__progress_stop(&(*connection)->progress);
		weft_control_close(&(*connection)->control);
	}
	free(*connection);
	*connection = NULL;
}

static struct weft_control *open_once(struct own_connection *connection)
{
	uint64_t deadline_ns = weft_clock_now(weft_clock_real()) + OPEN_TIMEOUT_NS;
	struct weft_control *control;

	pthread_mutex_lock(&connection->open_lock);
	if (!connection->control && weft_control_open(connection->opts, deadline_ns, &connection->control) == 0 &&
	    weft__progress_start_worker(&connection->progress, weft_control_worker(connection->control), PAUSE_MS) < 0)
		weft_control_close(&connection->control);
	control = connection->control;
	pthread_mutex_unlock(&connection->open_lock);
	return control;
}

struct weft_control *own_connection_enter(struct own_connection *connection)
{
	struct weft_control *control = open_once(connection);

	if (control)
		weft__progress_enter_locked(&connection->progress);
	return control;
}

void own_connection_leave(struct own_connection *connection)
{
	weft__progress_leave(&connection->progress);
}
