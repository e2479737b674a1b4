/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finding a member: all doors are knocked at at once, and none is waited for if another has answered.
 */
#include "client/control_private.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <weft/driver.h>

#define DECIDE_NS (30 * CLIENT_MS)
#define PAUSE_STEP_NS (5 * CLIENT_MS)
#define PAUSE_MAX_NS (100 * CLIENT_MS)
#define SHUN_NS (1000 * CLIENT_MS)
#define FAILURES_MAX 5u /* one may be chance: a member that joins sends its guests away */

_Static_assert(DOOR_SLOTS <= 32, "each has a bit in search.shunned");

enum { RANK_SHUNNED = 1, RANK_STALE, RANK_CURRENT, RANK_BEST };

/* Returns false. */
static WEFT_PRINTF(3, 4) bool note(struct weft_control *control, int refusal, const char *format, ...)
{
	va_list args;

	control->search.refusal = refusal;
	control->search.has_hope |= refusal != -WEFT_EUNREACHABLE;
	va_start(args, format);
	vsnprintf(control->trouble, sizeof control->trouble, format, args);
	va_end(args);
	return false;
}

static bool copy(char *to, size_t size_bytes, const char *from)
{
	return memccpy(to, from, 0, size_bytes) != NULL;
}

void weft__search_shun(struct weft_control *control, unsigned int door_index, int why)
{
	struct search *search = &control->search;
	uint64_t now_ns = weft_worker_now(control->worker);

	weft__search_stop(control);
	search->shunned = (search->failures ? search->shunned : 0) | 1u << door_index % DOOR_SLOTS;
	search->shunned_until_ns = now_ns + SHUN_NS;
	if (++search->failures < FAILURES_MAX)
		return;
	search->refusal = why;
	search->next_ns = now_ns + PAUSE_MAX_NS;
}

static bool is_shunned(const struct weft_control *control, unsigned int door_index)
{
	return weft_worker_now(control->worker) < control->search.shunned_until_ns &&
	       control->search.shunned & 1u << door_index % DOOR_SLOTS;
}

bool weft__search_consider(struct weft_control *control, const uint8_t *data, size_t len_bytes, struct offer *out)
{
	Pb__Welcome *welcome = pb__welcome__unpack(weft__scratch_reset(&control->building), len_bytes, data);

	if (!welcome || welcome->code > UINT16_MAX || !copy(out->member, sizeof out->member, welcome->member) ||
	    !copy(out->channel, sizeof out->channel, welcome->channel) ||
	    !copy(out->zone, sizeof out->zone, welcome->zone) ||
	    !copy(out->network.name, sizeof out->network.name,
		  *welcome->secure_network ? welcome->secure_network : welcome->network) ||
	    !copy(out->network.advertise, sizeof out->network.advertise, welcome->advertise))
		return note(control, -WEFT_EPROTO, "the process that listens for cluster \"%s\" is not a member",
			    control->doors.cluster);
	if (*control->wanted && strcmp(control->wanted, out->member) != 0)
		return false;
	if (welcome->version != DOOR_VERSION)
		return note(control, -WEFT_EVERSION,
			    "member \"%s\" speaks version %u and this program %u: use the same weft", out->member,
			    welcome->version, DOOR_VERSION);
	if (welcome->code == WEFT_EACCES)
		return note(
			control, -WEFT_EACCES,
			"member \"%s\" does not let this process in: add user %u to allowed_uids in the member's settings",
			out->member, control->doors.uids[0]);
	if (welcome->code)
		return note(control, -(int)welcome->code,
			    "member \"%s\" does not let this process in (%s): its log says why", out->member,
			    weft_error_text((int)welcome->code));
	if (control->group && !welcome->group)
		return note(control, -WEFT_ECONNREFUSED, "member \"%s\" has not joined yet", out->member);
	if (control->group && welcome->group != control->group)
		return note(control, -WEFT_EUNREACHABLE, "member \"%s\" is of another cluster with the same name",
			    out->member);
	control->search.has_hope = true;
	if (control->line && (!welcome->current || is_shunned(control, out->door_index)))
		return false;
	out->group = welcome->group;
	out->grace_ns = welcome->grace_ns;
	out->network.needs_credentials = *welcome->secure_network;
	out->has_rules = welcome->has_rules;
	out->is_filtered = welcome->is_filtered;
	out->rank = welcome->current ? RANK_CURRENT : RANK_STALE;
	if (*control->wanted || (welcome->current && welcome->leads))
		out->rank = RANK_BEST;
	if (is_shunned(control, out->door_index))
		out->rank = RANK_SHUNNED;
	return true;
}

static void decline(struct offer *offer)
{
	close(offer->door_fd);
	if (offer->view_fd >= 0)
		close(offer->view_fd);
	offer->rank = 0;
}

static bool receive(struct weft_control *control, struct offer *offer)
{
	uint8_t data[DOOR_WELCOME_MAX_BYTES];
	ssize_t got = weft__door_receive(offer->door_fd, data, sizeof data, &offer->view_fd);

	if (got <= 0 || !weft__search_consider(control, data, (size_t)got, offer))
		return false;
	return offer->view_fd >= 0 ||
	       note(control, -WEFT_EMFILE, "no descriptor for the memory of member \"%s\"", offer->member);
}

static void stop_waiting(struct weft_control *control, struct weft_fd_watch *knock)
{
	weft_worker_remove_fd(control->worker, knock);
	knock->ready = NULL;
	control->search.unanswered--;
}

static void note_nobody(struct weft_control *control)
{
	const struct doors *doors = &control->doors;
	const char *users = "this user: start one with weftd or weft up; for another user's, set its allowed_uids and "
			    "WEFT_ALLOWED_UIDS; for one with a runtime_dir, set WEFT_RUNTIME_DIR";

	if (doors->uid_count > 1 && *doors->dir)
		users = "this user: start one with weftd or weft up; another user's must list this one in allowed_uids";
	else if (doors->uid_count > 1)
		users = "this user or the allowed ones: start one with weftd or weft up; for one with a runtime_dir, set "
			"WEFT_RUNTIME_DIR";
	note(control, -WEFT_ECONNREFUSED, "no member %s%sof cluster \"%s\" runs on this machine for %s",
	     control->wanted, *control->wanted ? " " : "", doors->cluster, users);
}

static void on_welcome(struct weft_fd_watch *knock, uint32_t events, void *user)
{
	struct weft_control *control = user;
	struct search *search = &control->search;
	struct offer offer = {.door_fd = knock->fd,
			      .view_fd = -1,
			      .door_index = (unsigned int)(knock - search->knocks)};

	(void)events;
	stop_waiting(control, knock);
	control->stirred = true;
	if (!receive(control, &offer) || offer.rank <= search->best.rank) {
		decline(&offer);
		if (!search->unanswered && !search->refusal)
			note_nobody(control);
		return;
	}
	if (search->best.rank)
		decline(&search->best);
	search->best = offer;
	search->decide_ns = weft_worker_now(control->worker) + DECIDE_NS;
}

/* Whether somebody listens there, and fd is taken. */
static bool knock_at(struct weft_control *control, unsigned int index, int fd)
{
	struct weft_fd_watch *knock = &control->search.knocks[index];
	struct sockaddr_un address;
	socklen_t len = weft__door_address(&control->doors, index, &address);
	struct ucred who;

	if (knock->ready || (control->line && control->line->door_index == index))
		return false;
	if (connect(fd, (struct sockaddr *)&address, len) < 0) {
		/* EACCES: a starting member has yet to open its socket to other users. */
		if (errno != ENOENT && errno != ECONNREFUSED && (errno != EACCES || !*control->doors.dir))
			note(control, errno == EAGAIN ? -WEFT_EBUSY : -weft_error_from_errno(errno),
			     "a member of cluster \"%s\" accepts no connection: %s", control->doors.cluster,
			     strerror(errno));
		return false;
	}
	if (!weft__door_trusts(&control->doors, fd, &who)) {
		note(control, -WEFT_EACCES,
		     "pid %d listens for cluster \"%s\" as user %u: if that is right, add it to allowed_uids", who.pid,
		     control->doors.cluster, who.uid);
		weft_socket_hang_up(fd);
		return true;
	}
	*knock = (struct weft_fd_watch){.fd = fd, .events = EPOLLIN, .ready = on_welcome, .user = control};
	if (weft_worker_add_fd(control->worker, knock) == 0) {
		control->search.unanswered++;
		return true;
	}
	note(control, -WEFT_ENOMEM, "%s", weft_last_error());
	knock->ready = NULL;
	close(fd);
	return true;
}

static void knock_everywhere(struct weft_control *control)
{
	struct search *search = &control->search;
	int fd = -1;

	note(control, 0, "a member of cluster \"%s\" is running but does not answer", control->doors.cluster);
	search->has_hope = control->line != NULL;
	for (unsigned int i = 0; i < weft__doors_count(&control->doors); i++) {
		if (fd < 0 && (fd = weft__local_socket()) < 0) {
			note(control, fd, "%s", weft_last_error());
			break;
		}
		if (knock_at(control, i, fd))
			fd = -1;
	}
	if (fd >= 0)
		close(fd);
	if (!search->unanswered && !search->refusal)
		note_nobody(control);
}

bool weft__search_run(struct weft_control *control, uint64_t now_ns, struct offer *out)
{
	struct search *search = &control->search;

	if (!search->best.rank && now_ns >= search->next_ns) {
		knock_everywhere(control);
		if (search->pause_ns < PAUSE_MAX_NS)
			search->pause_ns += PAUSE_STEP_NS;
		search->next_ns = now_ns + search->pause_ns;
	}
	if (!search->best.rank || (search->best.rank < RANK_BEST && search->unanswered && now_ns < search->decide_ns))
		return false;
	*out = search->best;
	search->best.rank = 0;
	weft__search_stop(control);
	return true;
}

bool weft__search_is_hopeless(const struct search *search)
{
	return search->refusal && !search->has_hope && !search->unanswered;
}

void weft__search_stop(struct weft_control *control)
{
	struct search *search = &control->search;

	for (struct weft_fd_watch *knock = search->knocks; search->unanswered; knock++)
		if (knock->ready) {
			stop_waiting(control, knock);
			close(knock->fd);
		}
	if (search->best.rank)
		decline(&search->best);
	search->refusal = 0;
}
