/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Polling from ports while the server sleeps. A connection's port transmits what it has queued, and the node's poll port receives.
 * The runtime lets schedulers wait on a port's busy descriptor, whereas enif_select costs a wake-up of the poll thread each time.
 * Whatever takes more than a few turns is left to the server, which shares its scheduler fairly and can use a dirty one.
 */
#include "nif.h"

#include <errno.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define TURNS_MAX 6
#define NS_PER_S 1000000000
#define TIMER_SLACK_NS 1000000 /* the resolution of the runtime's own timers */

static ErlDrvEvent event_of(int fd)
{
	return (ErlDrvEvent)(intptr_t)fd; /* NOLINT(performance-no-int-to-ptr) */
}

static void tell_server(ErlDrvPort port, ErlDrvTermData atom)
{
	ErlDrvTermData term[] = {ERL_DRV_ATOM, atom};

	erl_drv_output_term(driver_mk_port(port), term, 2);
}

static void on_timer(struct weft_fd_watch *watch, uint32_t events, void *user)
{
	struct nif_node *node = user;
	uint64_t expirations;

	(void)events;
	(void)!read(watch->fd, &expirations, sizeof expirations);
	node->timer_deadline_ns = WEFT_NEVER;
}

int nif_timer_open(struct nif_node *node)
{
	int fd, rc;

	if (node->timer.fd >= 0)
		return 0;
	fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
	if (fd < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot create a timer: %m");
	node->timer =
		(struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_timer, .user = node, .lazy = true};
	node->timer_deadline_ns = WEFT_NEVER;
	rc = weft_worker_add_fd(node->worker, &node->timer);
	if (rc) {
		close(fd);
		node->timer.fd = -1;
	}
	return rc;
}

void nif_timer_close(struct nif_node *node)
{
	if (node->timer.fd < 0)
		return;
	weft_worker_remove_fd(node->worker, &node->timer);
	close(node->timer.fd);
	node->timer.fd = -1;
}

/*
 * The timer is never postponed, so most polls leave it alone. With a short port timer instead, the scheduler would reprogram the
 * hardware timer before and after every sleep.
 */
static void set_timer(struct nif_node *node)
{
	uint64_t now_ns = weft_worker_renew_now(node->worker), next_ns, wait_ns;
	struct itimerspec time = {0};

	if (node->timer_deadline_ns <= now_ns + TIMER_SLACK_NS + TIMER_SLACK_NS) /* spares a search of the timers */
		return;
	next_ns = weft_worker_next_ns(node->worker);
	wait_ns = next_ns > now_ns ? next_ns - now_ns : 0;
	wait_ns = (wait_ns < NS_PER_S ? wait_ns : NS_PER_S) + TIMER_SLACK_NS;
	if (node->timer_deadline_ns <= now_ns + wait_ns + TIMER_SLACK_NS)
		return;
	node->timer_deadline_ns = now_ns + wait_ns;
	time.it_value = (struct timespec){.tv_sec = (time_t)(wait_ns / NS_PER_S),
					  .tv_nsec = (long)(wait_ns % NS_PER_S)};
	timerfd_settime(node->timer.fd, 0, &time, NULL);
}

/* False if work remains. */
static bool run_until_armed(struct nif_node *node, bool is_readable)
{
	if (is_readable) /* arming does not serve descriptors */
		weft_worker_poll(node->worker);
	for (int turn = 0; turn < TURNS_MAX; turn++)
		if (nif_send_streams(node) != NIF_MORE && weft_worker_arm(node->worker))
			return !node->incoming.channel && !node->large_handles;
	return false;
}

/* The caller holds the lock. False if the server must poll. */
static bool poll_locked(struct nif_node *node, bool is_readable)
{
	bool is_armed;

	/* Receiving more before the server has taken the last events would defeat flow control. */
	if (node->state != NIF_PORTS_POLL || node->has_port_events || !nif_take_worker(node))
		return false;
	node->env = node->port_env;
	node->events = enif_make_list(node->env, 0);
	is_armed = run_until_armed(node, is_readable);
	node->has_port_events = !enif_is_empty_list(node->env, node->events);
	node->env = NULL;
	if (is_armed)
		set_timer(node);
	return is_armed;
}

bool nif_port_poll(struct nif_node *node, ErlDrvPort port, bool is_readable)
{
	bool is_armed = false, has_events = false;

	if (nif_try_lock(node)) {
		is_armed = poll_locked(node, is_readable);
		has_events = node->has_port_events;
		pthread_mutex_unlock(&node->lock);
	}
	if (!is_armed || has_events)
		tell_server(port, is_armed ? node->poll_port.events_atom : node->poll_port.wake_atom);
	return is_armed;
}

void nif_poll_port_start(struct nif_node *node, ErlDrvPort port)
{
	node->poll_port.port = port;
	node->poll_port.events_atom = driver_mk_atom("port_events");
	node->poll_port.wake_atom = driver_mk_atom("port_work");
	nif_poll_port_watch(node, true);
}

void nif_poll_port_watch(struct nif_node *node, bool on)
{
	struct nif_poll_port *poll = &node->poll_port;

	if (poll->is_watching != on)
		driver_select(poll->port, event_of(poll->fd), ERL_DRV_READ | (on ? ERL_DRV_USE : 0), on);
	poll->is_watching = on;
}

void nif_poll_port_stop(struct nif_node *node)
{
	driver_select(node->poll_port.port, event_of(node->poll_port.fd), ERL_DRV_READ | ERL_DRV_USE, 0);
}

void nif_poll_port_close_fd(ErlDrvEvent event, void *reserved)
{
	(void)reserved;
	close((int)(intptr_t)event);
}

void nif_begin_events(struct nif_node *node, ErlNifEnv *env)
{
	node->env = env;
	node->events = node->has_port_events ? enif_make_copy(env, node->events) : enif_make_list(env, 0);
	if (node->has_port_events)
		enif_clear_env(node->port_env);
	node->has_port_events = false;
}

ERL_NIF_TERM nif_end_events(struct nif_node *node)
{
	ERL_NIF_TERM events;

	enif_make_reverse_list(node->env, node->events, &events);
	node->env = NULL;
	return events;
}

/* port_events(Node) -> Events | again. The worker stays armed. */
NIF(port_events)
{
	struct nif_node *node;
	ERL_NIF_TERM events;

	if (!enif_get_resource(env, argv[0], nif_node_type, (void **)&node))
		return enif_make_badarg(env);
	if (!nif_try_lock(node))
		return ATOM(again);
	nif_begin_events(node, env);
	events = nif_end_events(node);
	pthread_mutex_unlock(&node->lock);
	return events;
}
