/* SPDX-License-Identifier: Apache-2.0 */
#include "http_overview.h"

#include "access/access.h"
#include "runtime/connection.h"

#include <stdlib.h>
#include <string.h>
#include <weft/os.h>
#include <weft_internal/overview.h>

#define SECOND_NS UINT64_C(1000000000)
#define STEP_NS (SECOND_NS / 20)
#define LINGER_NS (10 * SECOND_NS) /* after the last request */

struct http_overview {
	pthread_t thread;
	struct own_connection *connection;
	struct overview overview;
	struct host_summary summary; /* used when there is no overlay */
	const struct access *access;
	bool has_overlay;

	pthread_mutex_t lock; /* for the rest */
	pthread_cond_t wake;
	uint64_t wanted_until_ns;
	bool is_closing;
	char *text;
	char error[WEFT_ERROR_BYTES];
};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* It connects to its own member, like any program. */
static char *collect(struct http_overview *collector)
{
	struct overview *overview = &collector->overview;
	json_t *view;
	char *text;

	if (collector->has_overlay && !(overview->control = own_connection_enter(collector->connection)))
		return NULL;
	/* An HTTP client is anonymous, so no access rule grants it anything. */
	overview->is_restricted = access_limits_users(collector->access);
	view = collector->has_overlay ? overview_of_cluster(overview) : overview_of_host(&collector->summary);
	if (collector->has_overlay)
		own_connection_leave(collector->connection);
	text = json_dumps(view, JSON_COMPACT | JSON_REAL_PRECISION(6));
	json_decref(view);
	if (!text)
		weft_set_error(WEFT_ENOMEM, "no memory for the overview");
	return text;
}

static void disconnect(struct http_overview *collector)
{
	bool has_entered = collector->overview.control && own_connection_enter(collector->connection);

	overview_fini(&collector->overview);
	collector->overview.control = NULL;
	if (has_entered)
		own_connection_leave(collector->connection);
}

/* With the lock. */
static void publish(struct http_overview *collector, char *text, const char *error)
{
	free(collector->text);
	collector->text = text;
	snprintf(collector->error, sizeof collector->error, "%s", error);
}

/* With the lock. It always pauses, so that the connection's other users get their turn. */
static void pause_until(struct http_overview *collector, uint64_t deadline_ns)
{
	do {
		pthread_mutex_unlock(&collector->lock);
		nanosleep(&(struct timespec){.tv_nsec = STEP_NS}, NULL);
		pthread_mutex_lock(&collector->lock);
	} while (!collector->is_closing && now_ns() < deadline_ns);
}

static void *run(void *argument)
{
	struct http_overview *collector = argument;

	pthread_setname_np(pthread_self(), "weft-overview");
	pthread_mutex_lock(&collector->lock);
	while (!collector->is_closing) {
		uint64_t start_ns = now_ns();
		bool is_wanted = start_ns < collector->wanted_until_ns;
		char *text = NULL;

		pthread_mutex_unlock(&collector->lock);
		if (is_wanted)
			text = collect(collector);
		else
			disconnect(collector);
		pthread_mutex_lock(&collector->lock);
		publish(collector, text, is_wanted && !text ? weft_last_error() : "");
		if (is_wanted)
			pause_until(collector, start_ns + SECOND_NS - STEP_NS);
		else if (!collector->is_closing && now_ns() >= collector->wanted_until_ns)
			pthread_cond_wait(&collector->wake, &collector->lock);
	}
	pthread_mutex_unlock(&collector->lock);
	disconnect(collector);
	return NULL;
}

int http_overview_get(struct http_overview *collector, char **out)
{
	int rc = 0;

	pthread_mutex_lock(&collector->lock);
	if (now_ns() >= collector->wanted_until_ns)
		pthread_cond_signal(&collector->wake);
	collector->wanted_until_ns = now_ns() + LINGER_NS;
	if (*collector->error)
		rc = weft_set_error(WEFT_EUNREACHABLE, "%s", collector->error);
	else if (!collector->text)
		rc = weft_set_error(WEFT_EAGAIN, "the overview is being collected: ask again");
	else if (!(*out = strdup(collector->text)))
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the overview");
	pthread_mutex_unlock(&collector->lock);
	return rc;
}

int http_overview_open(const struct setup *setup, struct http_overview **out)
{
	struct http_overview *collector = malloc(sizeof *collector);
	int rc;

	if (!collector)
		return weft_set_error(WEFT_ENOMEM, "no memory for the overview");
	*collector = (struct http_overview){.overview = {.timeout_ns = SECOND_NS},
					    .access = setup->services.access,
					    .summary = {.host = setup->node.name, .scope = WEFT_METRICS_MEMBER},
					    .has_overlay = setup->has_overlay,
					    .lock = PTHREAD_MUTEX_INITIALIZER,
					    .wake = PTHREAD_COND_INITIALIZER};
	collector->connection = setup->services.connection;
	rc = weft_thread_start(run, collector, 0, &collector->thread);
	if (rc < 0)
		free(collector);
	else
		*out = collector;
	return rc;
}

void http_overview_close(struct http_overview **collector_ptr)
{
	struct http_overview *collector = *collector_ptr;

	if (!collector)
		return;
	pthread_mutex_lock(&collector->lock);
	collector->is_closing = true;
	pthread_cond_signal(&collector->wake);
	pthread_mutex_unlock(&collector->lock);
	pthread_join(collector->thread, NULL);
	summary_fini(&collector->summary);
	free(collector->text);
	free(collector);
	*collector_ptr = NULL;
}
