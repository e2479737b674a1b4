/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renewal; on the runner. When a peer's credentials are no longer accepted, a second connection repeats the handshake beside
 * the running path. Its hello names that path by the secret binding of its session, and both ends take the peer's current
 * identity from it. The path is closed only if that fails.
 */
#include "verbs/renew.h"
#include "verbs/verbs.h"

#include <string.h>
#include <weft/errors.h>

#define UNTRUSTED_NS UINT64_C(5000000000) /* for a peer to show credentials that are accepted */
#define RENEWALS_MAX (VERBS_GREETERS / 4) /* at a time, to leave room for new connections */

static bool is_running(const struct verbs_path *path)
{
	return path->told && !path->stopped && path->auth.session && !path->auth.is_refused;
}

/* The error message says why. */
static void close_untrusted(struct verbs_path *path)
{
	weft__session_log_closed(path->auth.session);
	path->auth.is_refused = true;
	weft__verbs_fail(path, -WEFT_EACCES, "");
}

static bool is_same_peer(const struct weft__session *old, const struct weft__session *new)
{
	return old->auth.member == new->auth.member && old->auth.delegated == new->auth.delegated &&
	       (old->auth.method == WEFT_AUTH_KEY || strcmp(old->auth.name, new->auth.name) == 0) && /* keys rotate */
	       !weft__session_check_name(new, old->node);
}

static void take_identity(struct verbs_path *path, struct weft__session *from)
{
	weft__session_take_identity(path->auth.session, from);
	path->auth.untrusted_ns = 0;
}

/* ---- the listening side ---- */

/*
 * Only the path's other end answers, or a peer could reflect our query and have our credentials taken for its own. In constant
 * time, since the binding is secret.
 */
static bool is_queried(const struct weft__session *session, const struct weft_hello *query)
{
	unsigned char difference = 0;

	if (query->len_bytes != WEFT__SESSION_BINDING_BYTES + 1 ||
	    query->bytes[WEFT__SESSION_BINDING_BYTES] != !session->is_server)
		return false;
	for (unsigned int i = 0; i < WEFT__SESSION_BINDING_BYTES; i++)
		difference |= session->binding[i] ^ query->bytes[i];
	return !difference;
}

enum weft__refusal weft__verbs_renewal_answer(struct verbs_path *renewal)
{
	WEFT_LIST_FOR_EACH(at, &renewal->device->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		if (is_running(path) && is_queried(path->auth.session, &renewal->theirs.hello) &&
		    is_same_peer(path->auth.session, renewal->auth.session)) {
			take_identity(path, renewal->auth.session);
			renewal->mine.is_renewal = true;
			return WEFT__REFUSAL_NONE;
		}
	}
	weft_set_error_static(WEFT_EACCES, "the peer repeats the handshake for a path that it does not have");
	return WEFT__REFUSAL_PROTOCOL;
}

/* ---- the connecting side ---- */

int weft__verbs_renewal_query(struct verbs_path *renewal)
{
	const struct verbs_path *path = renewal->auth.partner;
	struct weft_hello *query = &renewal->mine.hello;

	if (!path || !renewal->auth.session || !is_same_peer(path->auth.session, renewal->auth.session))
		return weft_set_error(WEFT_EACCES, "its new credentials have another name or role");
	memcpy(query->bytes, path->auth.session->binding, WEFT__SESSION_BINDING_BYTES);
	query->bytes[WEFT__SESSION_BINDING_BYTES] = path->auth.session->is_server;
	query->len_bytes = WEFT__SESSION_BINDING_BYTES + 1;
	renewal->mine.is_renewal = true;
	return 0;
}

void weft__verbs_renewal_end(struct verbs_path *renewal, int error)
{
	struct verbs_device *device = renewal->device;
	struct verbs_path *path = renewal->auth.partner;

	if (path && is_running(path)) {
		if (!error) {
			take_identity(path, renewal->auth.session);
			weft_timer_set(device->opts.runner, &device->recheck,
				       weft__verbs_now(device)); /* the next one */
		} else if (error == -WEFT_EACCES &&
			   (path->auth.untrusted_ns ||
			    weft__session_on_refusal(path->auth.session, renewal->auth.session))) {
			close_untrusted(path);
		}
	}
	weft__verbs_destroy(renewal);
	weft__verbs_path_free(renewal);
}

void weft__verbs_renewal_detach(struct verbs_path *path)
{
	if (!path->auth.partner)
		return;
	path->auth.partner->auth.partner = NULL;
	path->auth.partner = NULL;
	path->device->renewals--;
}

/* After a failure, the next check tries again. */
static void renew(struct verbs_path *path)
{
	struct verbs_path *renewal = NULL;

	if (path->auth.partner || path->device->renewals == RENEWALS_MAX ||
	    weft__verbs_dial(path->port, path->to, &renewal) < 0)
		return;
	renewal->auth.renews = true;
	renewal->auth.partner = path;
	path->auth.partner = renewal;
	path->device->renewals++;
}

void weft__verbs_recheck(struct weft_timer *timer, void *user)
{
	struct verbs_device *device = user;
	uint64_t now_ns = weft__verbs_now(device);

	weft__security_poll(device->opts.security, now_ns);
	WEFT_LIST_FOR_EACH(at, &device->paths) {
		struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_device);

		if (!is_running(path))
			continue;
		if (weft__verbs_is_fenced(device)) {
			weft_work_post(path->port->worker, &path->to_worker, VERBS_TELL_FENCED);
			continue;
		}
		if (weft__session_recheck(path->auth.session) && !path->auth.untrusted_ns)
			path->auth.untrusted_ns = now_ns + UNTRUSTED_NS;
		if (path->auth.untrusted_ns ? now_ns < path->auth.untrusted_ns
					    : weft__session_needs_handshake(path->auth.session)) {
			renew(path);
		} else if (path->auth.untrusted_ns) {
			weft_set_error_static(WEFT_EACCES,
					      "its credentials are no longer accepted, and it has shown no others");
			close_untrusted(path);
		}
	}
	weft_timer_set(device->opts.runner, timer, now_ns + WEFT__SESSION_POLL_NS);
}
