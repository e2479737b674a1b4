/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns keys and commands into questions for the member's authorize function, and keeps a filtered view for each user.
 */
#include "registry/name.h"
#include "runner/front/front_private.h"
#include "state/session.h"
#include "wire/admin.pb-c.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/service.h>

#define USER_VIEW(at) WEFT_CONTAINER_OF(at, struct user_view, link)

static int ask(const struct front *front, struct weft_access_request request)
{
	if (front->opts->authorize)
		return front->opts->authorize(&request, front->opts->authorize_user);
	/* Whoever writes there runs commands on other hosts. */
	if (request.is_write && request.resource == WEFT_RESOURCE_CONFIG && request.uid && request.uid != geteuid() &&
	    strcmp(request.name, WEFT_SERVICE_NAMESPACE) == 0)
		return weft_set_error(WEFT_EACCES,
				      "user %u may not change services: an access rule must grant write on "
				      "config:" WEFT_SERVICE_NAMESPACE,
				      request.uid);
	return 0;
}

/* A prefix that spans namespaces passes: what it finds is filtered. */
static int ask_key(const struct front *front, struct weft_access_request request, struct key key)
{
	struct key prefix = key_namespace_prefix(key);
	bool is_registry = prefix.len_bytes && *prefix.data == KEY_REGISTRY;
	size_t skip = is_registry ? RECORDS_PREFIX.len_bytes : 1;
	char ns[NAME_PART_MAX + 2];

	if (prefix.len_bytes <= skip)
		return 0;
	snprintf(ns, sizeof ns, "%.*s", (int)(prefix.len_bytes - skip - 1), prefix.data + skip);
	request.resource = is_registry ? WEFT_RESOURCE_REGISTRY : WEFT_RESOURCE_CONFIG;
	request.name = ns;
	return ask(front, request);
}

int weft__guest_authorize_read(const struct guest *guest, struct key prefix)
{
	return guest->view ? ask_key(guest->front, (struct weft_access_request){.uid = guest->who.uid}, prefix) : 0;
}

static bool is_visible(struct key key, void *user)
{
	const struct user_view *view = user;

	return ask_key(view->front, (struct weft_access_request){.uid = view->uid, .is_filter = true}, key) == 0;
}

bool weft__guest_sees(const struct guest *guest, struct key key)
{
	return !guest->view || is_visible(key, guest->view);
}

/* A rollout changes what programs read, and in the end the key itself, in any namespace. */
static bool is_rollout(const char *ns, const Pb__Operation *op)
{
	static const char folder[] = "rollout/";

	return op->what == PB__OPERATION__WHAT__PUT && strcmp(ns, "weft") == 0 &&
	       strncmp(op->path + (*op->path == '/'), folder, sizeof folder - 1) == 0;
}

static int ask_transaction(const struct front *front, struct weft_access_request request, const Pb__Transaction *txn)
{
	int rc = 0;

	request.name = txn->ns;
	if (!txn->n_operations && !txn->n_compares)
		return ask(front, request);
	for (size_t i = 0; rc == 0 && i < txn->n_operations; i++) {
		const Pb__Operation *op = txn->operations[i];

		request.path = op->what == PB__OPERATION__WHAT__PUT || op->what == PB__OPERATION__WHAT__DELETE
				       ? op->path
				       : NULL;
		rc = ask(front, request);
		if (rc == 0 && is_rollout(txn->ns, op)) {
			struct weft_access_request all = request;

			all.name = "*";
			all.path = NULL;
			rc = ask(front, all);
		}
	}
	request.is_write = false;
	for (size_t i = 0; rc == 0 && i < txn->n_compares; i++) {
		request.path = txn->compares[i]->what == PB__COMPARE__WHAT__UNCHANGED ? NULL : txn->compares[i]->path;
		rc = ask(front, request);
	}
	return rc;
}

/* A lease decides how long its keys live. */
static int ask_lease(const struct front *front, struct weft_access_request request, uint64_t lease)
{
	const struct version *owned;
	struct key after = KEY_EMPTY;
	int rc = 0;

	while (rc == 0 && (owned = weft__store_next_owned(front_store(front), lease, after)))
		rc = ask_key(front, request, after = version_key(owned));
	return rc;
}

static int ask_command(const struct front *front, struct weft_access_request request, const Pb__Command *command)
{
	struct name name;

	request.is_write = true;
	switch (front->opts->authorize || (request.uid && request.uid != geteuid()) ? command->what_case
										    : PB__COMMAND__WHAT__NOT_SET) {
	case PB__COMMAND__WHAT_TRANSACTION:
		return ask_transaction(front, request, command->transaction);
	case PB__COMMAND__WHAT_REGISTRY: /* the state refuses a name that is not valid */
		return weft__name_parse(&name, command->registry->name) < 0
			       ? 0
			       : ask_key(front, request, name_roster_key(&name));
	case PB__COMMAND__WHAT_REVOKE:
		return ask_lease(front, request, command->revoke);
	case PB__COMMAND__WHAT_LIMITS:
	case PB__COMMAND__WHAT_COMPACT:
		request.name = "*";
		return ask(front, request);
	default:
		return 0;
	}
}

int weft__guest_authorize_command(const struct guest *guest, const Pb__Command *command)
{
	return ask_command(guest->front, (struct weft_access_request){.uid = guest->who.uid}, command);
}

int weft__guest_authorize_admin(const struct guest *guest, const uint8_t *body, size_t len_bytes)
{
	const Pb__Admin *admin = pb__admin__unpack(weft__scratch_reset(&guest->front->scratch), len_bytes, body);

	if (admin && admin->what == PB__ADMIN__WHAT__STATUS)
		return 0;
	return ask(guest->front, (struct weft_access_request){.uid = guest->who.uid, .name = "*", .is_write = true});
}

int weft__guest_authorize_backup(const struct guest *guest)
{
	struct weft_access_request config = {.uid = guest->who.uid, .resource = WEFT_RESOURCE_CONFIG, .name = "*"};
	struct weft_access_request registry = {.uid = guest->who.uid, .resource = WEFT_RESOURCE_REGISTRY, .name = "*"};

	return guest->view ? ask(guest->front, config) ?: ask(guest->front, registry) : 0;
}

int weft__front_authorize_forwarded(struct front *front, const void *data, size_t len_bytes)
{
	const struct session *session;
	const Pb__Command *command;

	if (!front || !front->opts->authorize || len_bytes <= sizeof(struct command_head))
		return 0;
	command = pb__command__unpack(weft__scratch_reset(&front->scratch), len_bytes - sizeof(struct command_head),
				      (const uint8_t *)data + sizeof(struct command_head));
	if (!command || !command->session)
		return 0;
	session = weft__session_find(front_state(front), command->session);
	if (!session) /* it has ended, and the state will say so; or a new leader has yet to apply its start */
		return weft__replica_is_current(front->replica) ? 0 : -WEFT_ESTALE;
	return ask_command(front, (struct weft_access_request){.member = session->member_name}, command);
}

/* ---- views ---- */

int weft__user_view_get(struct front *front, uint32_t uid, struct user_view **out)
{
	struct user_view *view;
	int rc;

	WEFT_LIST_FOR_EACH(at, &front->user_views)
		if (USER_VIEW(at)->uid == uid) {
			(*out = USER_VIEW(at))->references++;
			return 0;
		}
	view = malloc(sizeof *view);
	if (!view)
		return weft_set_error(WEFT_ENOMEM, "no memory for a user's view");
	*view = (struct user_view){.front = front, .uid = uid, .references = 1};
	rc = weft__filtered_open(front_store(front), is_visible, view, &view->filtered);
	if (rc < 0) {
		free(view);
		return weft_set_error(rc, "cannot copy what this user may read: %s", weft_error_text(rc));
	}
	weft__filtered_vouch(view->filtered, front->valid_until_ns);
	weft_list_push_back(&front->user_views, &view->link);
	*out = view;
	return 0;
}

void weft__user_view_put(struct user_view **view)
{
	if (*view && !--(*view)->references) {
		weft_list_remove(&(*view)->link);
		weft__filtered_close(&(*view)->filtered);
		free(*view);
	}
	*view = NULL;
}

void weft__user_views_vouch(struct front *front)
{
	WEFT_LIST_FOR_EACH(at, &front->user_views)
		weft__filtered_vouch(USER_VIEW(at)->filtered, front->valid_until_ns);
}

void weft__user_views_update(struct front *front)
{
	bool has_failed = false;

	WEFT_LIST_FOR_EACH(at, &front->user_views)
		has_failed |= weft__filtered_update(USER_VIEW(at)->filtered) < 0;
	if (has_failed)
		weft__front_reauthorize(front);
}

/* They connect again, keep their sessions, and get new views. */
void weft__front_reauthorize(struct front *front)
{
	WEFT_LIST_FOR_EACH(at, &front->guests)
		if (WEFT_CONTAINER_OF(at, struct guest, link)->view)
			weft__guest_dismiss(WEFT_CONTAINER_OF(at, struct guest, link));
}
