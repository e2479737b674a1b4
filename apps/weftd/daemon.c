/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the member, and stands between it and the system: signals, the service manager, discovery.
 */
#include "daemon.h"

#include "identity.h"
#include "runtime/connection.h"
#include "watch.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft_internal/make_directory.h>
#include <weft_internal/saved_recordings.h>

#define REPORT_AGAIN_NS UINT64_C(50000000)
#define READY_AGAIN_NS UINT64_C(1000000000)
#define HAND_OVER_POLL_NS UINT64_C(2000000)
#define HAND_OVER_QUIET_NS UINT64_C(100000000) /* a shorter one is not worth a change of status */
#define QUIET_NS UINT64_C(60000000000)

static const char *const phase_texts[] = {
	[WEFT_MEMBER_JOINING] = "looking for its cluster",
	[WEFT_MEMBER_SEEKING] = "without a leader, or catching up",
	[WEFT_MEMBER_SERVING] = "serving",
	[WEFT_MEMBER_DRAINING] = "draining",
	[WEFT_MEMBER_DRAINED] = "drained",
	[WEFT_MEMBER_FAILED] = "failed",
};

/* ---- signals: by a handler, so that the second one ends even a runner that is stuck ---- */

static _Atomic bool stop_wanted, reload_wanted;
static struct weft_fd_watch signals; /* an eventfd, which wakes the runner; open until the process ends */

static void on_signal(int number)
{
	if (number == SIGHUP)
		atomic_store_explicit(&reload_wanted, true, memory_order_relaxed);
	else if (atomic_exchange_explicit(&stop_wanted, true, memory_order_relaxed))
		_exit(128 + number);
	eventfd_write(signals.fd, 1);
}

static int prepare_process(void)
{
	struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
	struct rlimit files;

	signals.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (signals.fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "no descriptor for signals: eventfd: %m");
	sigfillset(&action.sa_mask);
	sigaction(SIGHUP, &action, NULL);
	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	signal(SIGPIPE, SIG_IGN); /* whoever read the log may go */
	signal(SIGXFSZ, SIG_IGN); /* it is a full disk like any other */
	/* Each process that is served takes some descriptors. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		setrlimit(RLIMIT_NOFILE, &files);
	}
	return 0;
}

/* ---- what it does beside the member ---- */

static const char *status_text(const struct daemon *daemon)
{
	return daemon->phase == WEFT_MEMBER_SERVING && daemon->starting ? daemon->starting : phase_texts[daemon->phase];
}

/* All that there is to say, each time: so it does not matter which one was lost. */
static void report(struct weft_timer *timer, void *user)
{
	const struct daemon *daemon = user;
	struct weft_worker *worker = weft_member_worker(daemon->member);
	uint64_t again_ns = daemon->notifier.watchdog_ns / 3;
	const char *state = daemon->is_ready ? "READY=1\n" : "";

	if (daemon->phase >= WEFT_MEMBER_DRAINING || daemon->stopping_ns)
		state = "STOPPING=1\n";
	if (!notify(&daemon->notifier, "%s%sSTATUS=%s%s\n", state, again_ns ? "WATCHDOG=1\n" : "", status_text(daemon),
		    daemon->remark))
		again_ns = REPORT_AGAIN_NS;
	if (again_ns)
		weft_timer_set(worker, timer, weft_worker_renew_now(worker) + again_ns);
}

/* The other hosts may be down for long, and the boot of this one must not wait for them. */
static void on_ready_timeout(struct weft_timer *timer, void *user)
{
	struct daemon *daemon = user;

	if (daemon->phase == WEFT_MEMBER_SERVING && !daemon->is_ready) { /* they are up, and it is catching up */
		weft_timer_set(weft_member_worker(daemon->member), timer, timer->deadline_ns + READY_AGAIN_NS);
		return;
	}
	daemon->is_ready = true;
	report(&daemon->report, daemon);
}

static void publish_readiness(struct daemon *daemon)
{
	bool is_ready = daemon->phase == WEFT_MEMBER_SERVING && !daemon->starting;

	daemon->is_ready |= is_ready;
	http_set_status(daemon->http, is_ready, status_text(daemon));
	report(&daemon->report, daemon);
}

static void set_unready(struct daemon *daemon, const char *reason)
{
	if (reason == daemon->starting)
		return;
	daemon->starting = reason;
	weft_member_set_starting(daemon->member, reason);
	publish_readiness(daemon);
	if (!reason)
		weft_log(WEFT_LOG_INFO, "weftd", "is ready");
}

static void follow_services(struct daemon *daemon)
{
	overlay_follow_store(daemon->overlay);
	set_unready(daemon, overlay_unready_reason(daemon->overlay, daemon->phase == WEFT_MEMBER_SERVING));
}

/* The member serves meanwhile, or a slow hand-over would cost this host's programs their locks. */
static void follow_hand_over(struct weft_timer *timer, void *user)
{
	struct daemon *daemon = user;
	struct weft_worker *worker = weft_member_worker(daemon->member);
	uint64_t now_ns = weft_worker_renew_now(worker);

	daemon->stopping_ns = daemon->stopping_ns ?: now_ns;
	if (overlay_has_handed_over(daemon->overlay)) {
		weft_member_drain(daemon->member);
		return;
	}
	if (now_ns > daemon->stopping_ns + HAND_OVER_QUIET_NS)
		set_unready(daemon, "handing over before it stops");
	weft_timer_set(worker, timer, now_ns + HAND_OVER_POLL_NS);
}

static void enter_phase(struct daemon *daemon)
{
	daemon->phase = weft_member_phase(daemon->member);
	weft_log(WEFT_LOG_INFO, "weftd", "is %s", phase_texts[daemon->phase]);
	weft_discovery_want(daemon->discovery, daemon->phase < WEFT_MEMBER_SERVING);
	overlay_update(daemon->overlay);
	publish_readiness(daemon);
}

static void reload(struct daemon *daemon)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	if (daemon->is_ready)
		notify(&daemon->notifier, "RELOADING=1\nMONOTONIC_USEC=%" PRId64 "\n",
		       (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000);
	daemon->remark = daemon_reload(daemon);
	report(&daemon->report, daemon);
}

static void follow_signals(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct daemon *daemon = user;
	eventfd_t count;

	(void)events;
	eventfd_read(watch->fd, &count);
	if (atomic_load_explicit(&stop_wanted, memory_order_relaxed)) {
		overlay_update(daemon->overlay); /* the services may have a change of the store to save */
		overlay_leave(daemon->overlay);
		follow_hand_over(&daemon->hand_over, daemon);
	} else if (atomic_exchange_explicit(&reload_wanted, false, memory_order_relaxed)) {
		reload(daemon);
	}
}

void daemon_reauthorize(struct daemon *daemon)
{
	weft_member_set_authorize(daemon->member, access_limits_users(&daemon->access) ? access_authorize : NULL);
	overlay_reload(daemon->overlay);
	weft_log(WEFT_LOG_INFO, "weftd", "changed the access rules");
}

static int serve(struct daemon *daemon)
{
	struct weft_worker *worker = weft_member_worker(daemon->member);
	const struct setting *ready = &daemon->setup->settings->of[SETTING_READY_TIMEOUT];
	int rc;

	signals.events = EPOLLIN;
	signals.ready = follow_signals;
	signals.user = daemon;
	signals.lazy = true;
	rc = weft_worker_add_fd(worker, &signals);
	if (rc < 0)
		return rc;
	weft_timer_init(&daemon->report, report, daemon);
	weft_timer_init(&daemon->ready_timeout, on_ready_timeout, daemon);
	weft_timer_init(&daemon->hand_over, follow_hand_over, daemon);
	if (ready->text)
		weft_timer_set(worker, &daemon->ready_timeout, weft_worker_renew_now(worker) + ready->number);
	follow_services(daemon);
	enter_phase(daemon);
	while (daemon->phase < WEFT_MEMBER_DRAINED) {
		weft_worker_turn(worker, WEFT_NEVER);
		if (stored_rules_follow(&daemon->stored_rules, daemon->member))
			daemon_reauthorize(daemon);
		if (weft_member_phase(daemon->member) != daemon->phase)
			enter_phase(daemon);
		if (!daemon->stopping_ns)
			follow_services(daemon);
	}
	weft_timer_cancel(worker, &daemon->report);
	weft_timer_cancel(worker, &daemon->ready_timeout);
	weft_timer_cancel(worker, &daemon->hand_over);
	weft_worker_remove_fd(worker, &signals);
	if (daemon->phase == WEFT_MEMBER_FAILED)
		return weft_set_error(WEFT_EIO, "the member cannot go on: the log says why");
	return 0;
}

/* ---- starting ---- */

static void on_seed(const char *seed, void *user)
{
	struct daemon *daemon = user;
	uint64_t now_ns = weft_worker_now(weft_member_worker(daemon->member));

	overlay_seed(daemon->overlay, seed);
	if (weft_member_seed(daemon->member, seed) == 0 || now_ns < daemon->quiet_until_ns)
		return;
	weft_log(WEFT_LOG_WARN, "weftd", "useless seed %s why %s", seed, weft_last_error());
	daemon->quiet_until_ns = now_ns + QUIET_NS;
}

static int open_discovery(struct daemon *daemon)
{
	struct weft_discovery_opts opts;

	identity_add_seeds(daemon->setup, daemon->member);
	weft_discovery_opts_init(&opts, sizeof opts);
	opts.sources = daemon->setup->settings->of[SETTING_DISCOVERY].text;
	opts.cluster = daemon->setup->member.cluster;
	opts.name = daemon->setup->node.name;
	opts.address = weft_member_address(daemon->member);
	opts.on_seed = on_seed;
	opts.user = daemon;
	return weft_discovery_open(weft_member_worker(daemon->member), &opts, &daemon->discovery);
}

static void introduce(const struct daemon *daemon, const struct cores *cores)
{
	const struct weft_member_opts *opts = &daemon->setup->member;
	const char *address = weft_member_address(daemon->member);
	char cpus[64];

	weft_log(WEFT_LOG_INFO, "weftd", "member %s cluster %s address %s control_cpus %s security %s",
		 opts->node->name, opts->cluster, *address ? address : "none",
		 weft_cpuset_format(&cores->control, cpus, sizeof cpus),
		 *daemon->setup->security ? daemon->setup->security : "none");
	if (cores->overlay)
		weft_log(WEFT_LOG_INFO, "weftd", "overlay cpu %u", cores->overlay->cpu);
	else if (daemon->overlay)
		weft_log(WEFT_LOG_INFO, "weftd", "overlay on the control cpus, because no core is left for it");
	if (!opts->data_dir && opts->role < WEFT_MEMBER_CLIENT)
		weft_log(WEFT_LOG_WARN, "weftd", "no data_dir: this member loses its state when it exits");
	if (weft_member_phase(daemon->member) == WEFT_MEMBER_JOINING && opts->founders != 1 && !opts->expects_seeds)
		weft_log(WEFT_LOG_WARN, "weftd",
			 "no discovery: it waits to be found; founders 1 would begin a cluster");
}

/* The log stays untouched, since `weft repair` has yet to decide about it. So does the record of the last hand-over. */
static int open_member_without_log(struct daemon *daemon)
{
	struct weft_member_opts opts = daemon->setup->member;

	if (opts.data_dir && weft__directory_make(opts.data_dir) < 0)
		return -WEFT_EIO;
	if (opts.data_dir && access(opts.data_dir, R_OK | W_OK | X_OK) < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot use %s: %m", opts.data_dir);
	opts.data_dir = NULL;
	opts.founders = 0;
	daemon->setup->services.enrollment_address = NULL;
	return weft_member_open(&opts, &daemon->member);
}

/* Without the overlay, no topic reaches a recording, and nothing would update the list that `weft join` or an earlier run has saved. */
static void delete_saved_recordings(const struct setup *setup)
{
	const char *cluster = setup->member.cluster, *dir = setup->node.runtime_dir ?: "";
	char path[SAVED_RECORDINGS_PATH_BYTES];
	int fd = weft__saved_recordings_open(weft__topic_domain_id(cluster, setup->node.name), dir, NULL, 0, path);

	if (fd < 0) /* a list for the programs that name no member is then another member's */
		return;
	close(fd);
	if (weft__saved_recordings_delete(cluster, setup->node.name, dir) < 0)
		weft_log(WEFT_LOG_WARN, "topic", "%s", weft_last_error());
}

int daemon_run(const struct origins *origins, struct setup *setup, struct cores *cores, bool is_preflight)
{
	struct daemon daemon = {.origins = origins, .setup = setup, .remark = ""};
	int rc = notifier_init(&daemon.notifier);

	if (setup->has_overlay) /* its workers share the runner's node */
		setup->node.memory_max_bytes = setup_memory_for(setup, 2 + cores->worker_count);
	setup->member.authorize = setup->rules ? access_authorize : NULL;
	setup->member.authorize_user = &daemon.access;
	setup->member.authorize_host = access_authorize_stored;
	setup_fill_services(setup, &daemon.access);
	access_init(&daemon.access, setup->node.name, &setup->rules);
	if (rc == 0)
		rc = prepare_process();
	if (rc == 0)
		rc = events_create(&setup->services.events);
	if (rc == 0)
		events_set_log_level(setup->services.events,
				     (enum weft_log_level)setup->settings->of[SETTING_LOG].number);
	identity_apply(setup);
	notify(&daemon.notifier, "STATUS=reading its data directory\n");
	if (rc == 0)
		rc = cores_occupy(cores, setup);
	if (rc == 0)
		rc = own_connection_create(&setup->control, &setup->services.connection);
	if (rc == 0)
		rc = is_preflight ? open_member_without_log(&daemon) : weft_member_open(&setup->member, &daemon.member);
	if (rc == 0)
		rc = stored_rules_init(&daemon.stored_rules, &daemon.access, daemon.member, setup->member.data_dir);
	if (rc == 0 && setup->has_overlay)
		rc = overlay_open(setup, cores, daemon.member, &daemon.overlay);
	if (rc == 0 && !setup->has_overlay && !is_preflight)
		delete_saved_recordings(setup);
	if (rc == 0 && setup->http.ss_family != AF_UNSPEC)
		rc = http_open(setup, daemon.member, &daemon.http);
	if (rc == 0 && !is_preflight)
		rc = open_discovery(&daemon) ?: watch_start(origins->file);
	if (rc == 0 && !is_preflight) {
		introduce(&daemon, cores);
		rc = serve(&daemon);
	}
	if (rc < 0)
		weft_fail("weftd");
	http_close(&daemon.http);
	weft_discovery_close(&daemon.discovery);
	overlay_close(&daemon.overlay);
	own_connection_destroy(&setup->services.connection);
	if (daemon.member)
		weft_member_close(&daemon.member);
	stored_rules_fini(&daemon.stored_rules);
	access_fini(&daemon.access);
	notifier_fini(&daemon.notifier);
	return rc;
}
