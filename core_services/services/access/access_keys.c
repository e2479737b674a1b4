/* SPDX-License-Identifier: Apache-2.0 */
#include "access_keys.h"

#include "runtime/service.h"

#include <stdlib.h>
#include <string.h>
#include <weft/problem.h>

#define REMOVED_PREFIX ACCESS_NAMESPACE "/" ACCESS_REMOVED_FOLDER
#define KEY_BYTES 2048                     /* holds any key, or the search would not advance */
#define RULES_WAIT_NS UINT64_C(3000000000) /* no longer, since replicated data must work without a leader */
#define PROBLEM_NS UINT64_C(2000000000)
#define REVOKED "is revoked: issue a new certificate"
#define REMOVED "was removed from the cluster: see `weft raft add`"

struct access_service {
	uint64_t wait_end_ns; /* for the stored rules; the runner's */

	/* Keeps the removed hosts out of the mesh. */
	struct weft_work_item exclusion;
	pthread_mutex_t lock; /* for the rest; only the runner changes names */
	json_t *names;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
};

json_t *access_keys_removed(const struct weft_member *member)
{
	json_t *names = json_object();
	char key[KEY_BYTES], after[KEY_BYTES] = "";

	for (; weft_member_config_next(member, REMOVED_PREFIX, after, key, sizeof key) == 0; stpcpy(after, key))
		json_object_set_new(names, key + strlen(REMOVED_PREFIX), json_true());
	return names;
}

static void exclude(struct weft_work_item *item, unsigned int events)
{
	struct access_service *state = WEFT_CONTAINER_OF(item, struct access_service, exclusion);
	size_t count = 0;
	uint64_t *ids;

	(void)events;
	pthread_mutex_lock(&state->lock);
	ids = calloc(json_object_size(state->names) + 1, sizeof *ids);
	for (void *at = json_object_iter(state->names); ids && at; at = json_object_iter_next(state->names, at))
		ids[count++] = weft_overlay_id(json_object_iter_key(at));
	pthread_mutex_unlock(&state->lock);
	if (!ids || weft_mesh_exclude(state->mesh, ids, count) < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "overlay", "memory", WEFT_NEVER,
				   "was too short to shut removed hosts out: restart weftd");
	free(ids);
}

static void set_mesh(struct access_service *state, struct weft_worker *worker, struct weft_mesh *mesh)
{
	pthread_mutex_lock(&state->lock);
	weft_work_cancel(worker, &state->exclusion);
	state->worker = worker;
	state->mesh = mesh;
	pthread_mutex_unlock(&state->lock);
	if (mesh)
		exclude(&state->exclusion, 0);
}

static void readmit(const char *name, const char *address, bool has_overlay, void *names)
{
	(void)address, (void)has_overlay;
	json_object_del(names, name);
}

/* Raft's list overrides the keys, which an older leader does not delete. */
static void load_removed(struct access_service *state, const struct weft_member *member, const char *self)
{
	json_t *names = access_keys_removed(member);

	json_object_del(names, self);
	weft_member_peers(member, readmit, names);
	if (!names || json_equal(names, state->names)) {
		json_decref(names);
		return;
	}
	pthread_mutex_lock(&state->lock);
	json_decref(state->names);
	state->names = names;
	if (state->mesh)
		weft_work_post(state->worker, &state->exclusion, 1);
	pthread_mutex_unlock(&state->lock);
}

static void check_self(struct weft_member *member, struct access *access, bool is_waiting)
{
	bool is_revoked = weft_node_is_revoked(weft_member_node(member));
	const struct weft_value *from_files = access->sets.is_applied ? NULL : access->sets.stored;

	if (is_revoked)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "host", access->member, PROBLEM_NS, REVOKED);
	else if (from_files && !rules_have_certificates(access->sets.file))
		weft_problem_raise(
			WEFT_PROBLEM_WARNING, "host", access->member, PROBLEM_NS,
			"lacks the certificate rules: use `weft access apply`, or delete the key " ACCESS_RULES_PATH);
	else if (from_files && !rules_equal_certificates(access->sets.file, from_files))
		weft_problem_raise(WEFT_PROBLEM_WARNING, "host", access->member, PROBLEM_NS,
				   "has other certificate rules than the cluster: give all hosts the same");
	pthread_mutex_lock(&access->lock);
	access->awaits_stored_rules = is_waiting;
	access->exclusion = is_revoked ? REVOKED : weft_member_is_removed(member) ? REMOVED : NULL;
	pthread_mutex_unlock(&access->lock);
}

static void update_access(struct weftd_service *service)
{
	const struct service_config *config = service->context->config;
	struct weft_member *member = service->context->member;
	struct access_service *state = service->state;
	uint64_t now_ns = weft_worker_now(weft_member_worker(member));

	if (!*config->node->tls_dir || weft_member_phase(member) == WEFT_MEMBER_SERVING)
		state->wait_end_ns = now_ns;
	state->wait_end_ns = state->wait_end_ns ?: now_ns + RULES_WAIT_NS;
	load_removed(state, member, config->node->name);
	check_self(member, config->access, now_ns < state->wait_end_ns);
}

/* The other services reload in the same call, so they are done before a query's answer leaves this thread. */
static void confirm_rules(struct weftd_service *service)
{
	struct access *access = service->context->config->access;

	pthread_mutex_lock(&access->lock);
	access->enforced_hash = access->sets.is_applied ? access->stored_hash : 0;
	pthread_mutex_unlock(&access->lock);
}

static int init_access(struct weftd_service *service)
{
	*(struct access_service *)service->state = (struct access_service){.exclusion.run = exclude,
									   .lock = PTHREAD_MUTEX_INITIALIZER};
	confirm_rules(service);
	update_access(service);
	return 0;
}

static int attach_access(struct weftd_service *service)
{
	set_mesh(service->state, service->context->worker, service->context->mesh);
	return 0;
}

static void detach_access(struct weftd_service *service)
{
	set_mesh(service->state, service->context->worker, NULL);
}

static void fini_access(struct weftd_service *service)
{
	json_decref(((struct access_service *)service->state)->names);
}

const struct service_ops access_service = {
	.state_bytes = sizeof(struct access_service),
	.init = init_access,
	.attach = attach_access,
	.update = update_access,
	.reload = confirm_rules,
	.detach = detach_access,
	.fini = fini_access,
};
