/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The enrollment service of weftd (docs/internals/enrollment.md). It has a thread of its own, because it signs and writes files.
 * That thread sleeps until a client connects, the member's role or the records change, or the certificate is due.
 */
#include "runtime/service.h"

#include "enrollment/files.h"
#include "enrollment/host.h"
#include "enrollment/records.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/log.h>
#include <weft/os.h>
#include <weft/problem.h>
#include <weft_internal/backoff.h>
#include <weft_internal/secure_memory.h>

#define MILLISECOND_NS UINT64_C(1000000)
#define RETRY_MIN_NS (100 * MILLISECOND_NS)
#define RETRY_REPORTED_NS (1000 * MILLISECOND_NS) /* a failure is reported once its retries are this far apart */
#define RETRY_MAX_NS (60000 * MILLISECOND_NS)
#define REPORT_WAIT_NS (5000 * MILLISECOND_NS) /* so that a host that is cut off can still pin */
#define UNPINNED_NS \
	(2000 * MILLISECOND_NS) /* a host reports no pins only after this time, so that short pins cause few writes */

/* The member's state. The bits above these change with RECORDS_CHANGED, the plain pins and the addresses of Raft's members. */
enum { VIEW_SERVING = 1, VIEW_VOTER = 2, VIEW_REMOVED = 4, VIEW_FINISHED = 8, VIEW_BITS = 4 };
enum { FD_STOP, FD_WAKE, FD_RENEWAL, FD_COUNT };
enum plain_pins { PINS_UNKNOWN, PINS_NONE, PINS_SOME };

struct enrollment {
	struct enrollment_host host;
	int fds[FD_COUNT], lock_fd;
	pthread_t thread;
	bool is_running;
	_Atomic uint64_t view;  /* written by the runner; relaxed, since it guards no other data */
	_Atomic bool has_ended; /* written by the thread; relaxed too */

	/* Sequentially consistent: either on_plain_pins sees that a report has begun, or report_pins sees the new pin. */
	_Atomic uint64_t pinned_until_ns; /* 0 while unknown; written by the overlay's thread */
	_Atomic enum plain_pins reported; /* written by the thread */
	uint64_t report_deadline_ns;      /* the overlay thread's */

	/* The thread's. */
	struct enrollment_listener *listener;
	uint64_t retry_ns, backoff_ns;
};

/* ---- on its thread ---- */

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* Thread: any. The load pairs with the store in on_plain_pins. */
static enum plain_pins plain_pins(struct enrollment *enrollment)
{
	uint64_t until_ns = atomic_load_explicit(&enrollment->pinned_until_ns, memory_order_seq_cst);

	return !until_ns ? PINS_UNKNOWN : now_ns() < until_ns ? PINS_SOME : PINS_NONE;
}

/* Thread: any. The load of `reported` pairs with the stores in report_pins. */
static bool is_report_due(struct enrollment *enrollment)
{
	uint64_t view = atomic_load_explicit(&enrollment->view, memory_order_relaxed);

	return view & VIEW_SERVING && view & VIEW_FINISHED &&
	       plain_pins(enrollment) != atomic_load_explicit(&enrollment->reported, memory_order_seq_cst);
}

static int report_pins(struct enrollment *enrollment)
{
	enum plain_pins pins;
	int rc;

	if (!is_report_due(enrollment) || file_exists(enrollment->host.tls_dir, FIRST_TOKEN_FILE))
		return 0;
	/* Each store pairs with the load in is_report_due. */
	atomic_store_explicit(&enrollment->reported, PINS_UNKNOWN, memory_order_seq_cst);
	pins = plain_pins(enrollment);
	rc = enrollment_report_pins(&enrollment->host, pins == PINS_SOME);
	if (rc == 0)
		atomic_store_explicit(&enrollment->reported, pins, memory_order_seq_cst);
	return rc;
}

static int follow_member(struct enrollment *enrollment)
{
	uint64_t view = atomic_load_explicit(&enrollment->view, memory_order_relaxed);

	if (view & VIEW_REMOVED)
		return enrollment_follow_removal(&enrollment->host);
	return view & VIEW_SERVING ? enrollment_follow_store(&enrollment->host) : 0;
}

/* The timer also fires when the wall clock is set. */
static int renew(struct enrollment *enrollment)
{
	struct itimerspec due = {0};
	int rc = enrollment_renew(&enrollment->host, &due.it_value.tv_sec);

	/* Voters count each refusal against this address, so quick retries would lock out the host's next `weft join`. */
	if (rc == -ENROLLMENT_EREMOVED)
		enrollment->backoff_ns = RETRY_MAX_NS;
	timerfd_settime(enrollment->fds[FD_RENEWAL], TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET, &due, NULL);
	return rc;
}

static int update_listener(struct enrollment *enrollment)
{
	struct enrollment_host *host = &enrollment->host;

	if (!file_exists(host->tls_dir, CA_KEY_FILE) || file_exists(host->tls_dir, FIRST_TOKEN_FILE))
		listener_close(&enrollment->listener);
	else if (!enrollment->listener)
		return listener_open(&host->address, host->tls_dir, enrollment_handle, host, &enrollment->listener);
	return 0;
}

static void maintain(struct enrollment *enrollment)
{
	static const struct {
		const char *subject;
		int (*run)(struct enrollment *enrollment);
	} steps[] = {{"CA", follow_member}, {"renewal", renew}, {"listener", update_listener}, {"pins", report_pins}};
	bool has_failed = false;

	if (file_exists(enrollment->host.tls_dir, CA_KEY_FILE))
		enrollment_protect_memory();
	for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
		if (steps[i].run(enrollment) == 0) {
			weft_problem_clear("enrollment", steps[i].subject);
			continue;
		}
		has_failed = true;
		weft_log(WEFT_LOG_DEBUG, "enrollment", "will try again: %s", weft_last_error());
		if (enrollment->backoff_ns >= RETRY_REPORTED_NS &&
		    weft_problem_raise(WEFT_PROBLEM_WARNING, "enrollment", steps[i].subject, WEFT_NEVER,
				       "needs attention: %s", weft_last_error()))
			weft_log(WEFT_LOG_WARN, "enrollment", "keeps failing: %s", weft_last_error());
	}
	enrollment->retry_ns = WEFT_NEVER;
	if (has_failed)
		enrollment->retry_ns = now_ns() + weft__backoff_next(&enrollment->backoff_ns, RETRY_MIN_NS,
								     RETRY_MAX_NS, now_ns());
	else
		enrollment->backoff_ns = 0;
}

static int timeout_ms_until(uint64_t deadline_ns)
{
	uint64_t start_ns = now_ns();

	return deadline_ns == WEFT_NEVER ? -1
	       : deadline_ns <= start_ns ? 0
					 : (int)((deadline_ns - start_ns) / MILLISECOND_NS) + 1;
}

static void *run(void *argument)
{
	struct enrollment *enrollment = argument;
	struct pollfd fds[FD_COUNT + LISTENER_FDS];

	pthread_setname_np(pthread_self(), "weft-enrollment");
	for (;;) {
		uint64_t deadline_ns = enrollment->listener ? listener_prepare(enrollment->listener, fds + FD_COUNT)
							    : WEFT_NEVER;
		eventfd_t count;

		for (size_t i = 0; i < FD_COUNT; i++)
			fds[i] = (struct pollfd){enrollment->fds[i], POLLIN, 0};
		poll(fds, FD_COUNT + (enrollment->listener ? LISTENER_FDS : 0),
		     timeout_ms_until(MIN(deadline_ns, enrollment->retry_ns)));
		if (fds[FD_STOP].revents)
			break;
		weft__secret_begin(); /* a core dump has the registers in any case */
		if (enrollment->listener)
			listener_serve(enrollment->listener, fds + FD_COUNT);
		if (fds[FD_WAKE].revents || fds[FD_RENEWAL].revents || now_ns() >= enrollment->retry_ns) {
			eventfd_read(enrollment->fds[FD_WAKE], &count);
			eventfd_read(enrollment->fds[FD_RENEWAL], &count);
			maintain(enrollment);
		}
		weft__secret_end(0);
	}
	listener_close(&enrollment->listener);
	atomic_store_explicit(&enrollment->has_ended, true, memory_order_relaxed);
	return NULL;
}

/* ---- on the overlay's thread ---- */

static bool on_plain_pins(bool has_any, void *user)
{
	struct enrollment *enrollment = user;
	uint64_t old_ns = atomic_load_explicit(&enrollment->pinned_until_ns, memory_order_relaxed);
	uint64_t until_ns = has_any ? WEFT_NEVER : MIN(old_ns ?: 1, now_ns() + UNPINNED_NS);

	/* The store pairs with the load in plain_pins. */
	atomic_store_explicit(&enrollment->pinned_until_ns, until_ns, memory_order_seq_cst);
	if (has_any && old_ns <= now_ns()) {
		enrollment->report_deadline_ns = now_ns() + REPORT_WAIT_NS;
		eventfd_write(enrollment->fds[FD_WAKE], 1);
	}
	return !has_any || !is_report_due(enrollment) || now_ns() >= enrollment->report_deadline_ns;
}

/* The member keeps serving until the thread has finished its task, which would otherwise wait for its deadline. */
static bool hand_over_enrollment(struct weftd_service *service)
{
	struct enrollment *enrollment = service->state;

	if (!enrollment->is_running)
		return true;
	eventfd_write(enrollment->fds[FD_STOP], 1);
	return atomic_load_explicit(&enrollment->has_ended, memory_order_relaxed);
}

/* ---- on the runner ---- */

static void hash_address(const char *name, const char *address, bool has_overlay, void *sum)
{
	(void)name, (void)has_overlay;
	*(uint64_t *)sum += weft_hash_string(address);
}

static void update_enrollment(struct weftd_service *service)
{
	const struct weft_member *member = service->context->member;
	struct enrollment *enrollment = service->state;
	struct weft_config_entry entry = {0};
	char buffer[64];
	uint64_t view;

	if (!enrollment->is_running)
		return;
	(void)weft_member_config_get(member, RECORDS_NAMESPACE, RECORDS_CHANGED, buffer, sizeof buffer, &entry);
	view = entry.revision << 2 | plain_pins(enrollment);
	weft_member_peers(member, hash_address, &view);
	view = view << VIEW_BITS | (weft_member_phase(member) == WEFT_MEMBER_SERVING ? VIEW_SERVING : 0) |
	       (weft_member_is_voter(member) ? VIEW_VOTER : 0) | (weft_member_is_removed(member) ? VIEW_REMOVED : 0) |
	       (weft_member_format(member) >= WEFT_FORMAT_0_4 ? VIEW_FINISHED : 0);
	if (atomic_exchange_explicit(&enrollment->view, view, memory_order_relaxed) != view)
		eventfd_write(enrollment->fds[FD_WAKE], 1);
}

static void close_descriptors(const struct enrollment *enrollment)
{
	for (size_t i = 0; i < FD_COUNT; i++)
		if (enrollment->fds[i] >= 0)
			close(enrollment->fds[i]);
}

static int start(struct enrollment *enrollment)
{
	char path[PATH_MAX];
	int rc = 0;

	/* It stays open until the process ends, because `weft leave` waits for that. */
	enrollment->lock_fd = open(file_path(enrollment->host.tls_dir, LOCK_FILE, path), O_WRONLY | O_CREAT | O_CLOEXEC,
				   0600);
	if (enrollment->lock_fd < 0 || fcntl(enrollment->lock_fd, F_SETLK, &(struct flock){.l_type = F_WRLCK}) < 0)
		return file_error("lock", path);
	if (ftruncate(enrollment->lock_fd, HAND_OVER_PENDING) < 0 || fsync(enrollment->lock_fd) < 0)
		return file_error("write", path);
	enrollment->host.stop_fd = enrollment->fds[FD_STOP] = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	enrollment->fds[FD_WAKE] = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	enrollment->fds[FD_RENEWAL] = timerfd_create(CLOCK_REALTIME, TFD_CLOEXEC | TFD_NONBLOCK);
	for (size_t i = 0; i < FD_COUNT; i++)
		if (enrollment->fds[i] < 0)
			rc = weft_set_error(WEFT_EMFILE, "no descriptor for the enrollment thread");
	rc = rc ?: weft_thread_start(run, enrollment, 0, &enrollment->thread);
	if (rc < 0)
		close_descriptors(enrollment);
	enrollment->is_running = rc == 0;
	return rc;
}

static int init_enrollment(struct weftd_service *service)
{
	const struct service_config *config = service->context->config;
	struct enrollment *enrollment = service->state;
	struct enrollment_host *host = &enrollment->host;

	if (!config->enrollment_address)
		return 0;
	host->lifetime_s = (long)(config->certificate_lifetime_ns / (1000 * MILLISECOND_NS));
	service->context->on_plain_pins = on_plain_pins;
	service->context->plain_pins_user = enrollment;
	host->node = service->context->node;
	host->has_saved_peers = &service->context->has_saved_peers;
	host->data_dir = config->member->data_dir;
	host->connection = config->connection;
	snprintf(host->name, sizeof host->name, "%s", weft_node_name(host->node));
	snprintf(host->tls_dir, sizeof host->tls_dir, "%s", config->node->tls_dir);
	return ip_address_parse(config->enrollment_address, &host->address) ?: start(enrollment);
}

static void fini_enrollment(struct weftd_service *service)
{
	struct enrollment *enrollment = service->state;

	if (!enrollment->is_running)
		return;
	if (enrollment_is_stopping(&enrollment->host) &&
	    ftruncate(enrollment->lock_fd, service->context->has_last_copy ? HAND_OVER_FAILED : HAND_OVER_DONE) < 0)
		weft_log(WEFT_LOG_DEBUG, "enrollment", "cannot record that weftd has handed over");
	eventfd_write(enrollment->fds[FD_STOP], 1);
	pthread_join(enrollment->thread, NULL);
	close_descriptors(enrollment);
}

const struct service_ops enrollment_service = {
	.state_bytes = sizeof(struct enrollment),
	.init = init_enrollment,
	.update = update_enrollment,
	.hand_over = hand_over_enrollment,
	.fini = fini_enrollment,
};
