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

static struct {
	pthread_mutex_t lock;
	json_t *names;
	struct weft_worker *worker;
	struct weft_mesh *mesh;
} excluded = {.lock = PTHREAD_MUTEX_INITIALIZER};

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
	size_t count = 0;
	uint64_t *ids;

	(void)item, (void)events;
	pthread_mutex_lock(&excluded.lock);
	ids = calloc(json_object_size(excluded.names) + 1, sizeof *ids);
	for (void *at = json_object_iter(excluded.names); ids && at; at = json_object_iter_next(excluded.names, at))
		ids[count++] = weft_overlay_id(json_object_iter_key(at));
	pthread_mutex_unlock(&excluded.lock);
	if (!ids || weft_mesh_exclude(excluded.mesh, ids, count) < 0)
		weft_problem_raise(WEFT_PROBLEM_CRITICAL, "overlay", "memory", WEFT_NEVER,
				   "was too short to shut removed hosts out: restart weftd");
	free(ids);
}

static struct weft_work_item exclusion = {.run = exclude};

static void set_mesh(struct weft_worker *worker, struct weft_mesh *mesh)
{
	pthread_mutex_lock(&excluded.lock);
	weft_work_cancel(worker, &exclusion);
	excluded.worker = worker;
	excluded.mesh = mesh;
	pthread_mutex_unlock(&excluded.lock);
	if (mesh)
		exclude(&exclusion, 0);
}

static void readmit(const char *name, const char *address, bool has_overlay, void *names)
{
	(void)address, (void)has_overlay;
	json_object_del(names, name);
}

/* Raft's list overrides the keys, which an older leader does not delete. */
static void load_removed(const struct weft_member *member, const char *self)
{
	json_t *names = access_keys_removed(member);

	json_object_del(names, self);
	weft_member_peers(member, readmit, names);
	if (!names || json_equal(names, excluded.names)) {
		json_decref(names);
		return;
	}
	pthread_mutex_lock(&excluded.lock);
	json_decref(excluded.names);
	excluded.names = names;
	if (excluded.mesh)
		weft_work_post(excluded.worker, &exclusion, 1);
	pthread_mutex_unlock(&excluded.lock);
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
	access->awaits_stored_rules = is_waiting && !rules_have_certificates(access->sets.file);
	access->exclusion = is_revoked ? REVOKED : weft_member_is_removed(member) ? REMOVED : NULL;
	pthread_mutex_unlock(&access->lock);
}

void access_keys_follow(struct weft_member *member, const struct setup *setup)
{
	static uint64_t wait_end_ns;
	uint64_t now_ns = weft_worker_now(weft_member_worker(member));

	if (!*setup->node.tls_dir || weft_member_phase(member) == WEFT_MEMBER_SERVING)
		wait_end_ns = now_ns;
	wait_end_ns = wait_end_ns ?: now_ns + RULES_WAIT_NS;
	load_removed(member, setup->node.name);
	check_self(member, setup->member.authorize_user, now_ns < wait_end_ns);
}

static void update_access(struct weftd_service *service)
{
	access_keys_follow(service->context->member, service->context->setup);
}

/* The other services reload in the same call, so they are done before a query's answer leaves this thread. */
static void confirm_rules(struct weftd_service *service)
{
	struct access *access = service->context->setup->member.authorize_user;

	pthread_mutex_lock(&access->lock);
	access->enforced_hash = access->sets.is_applied ? access->stored_hash : 0;
	pthread_mutex_unlock(&access->lock);
}

static int init_access(struct weftd_service *service)
{
	confirm_rules(service);
	update_access(service);
	return 0;
}

/* Keeps the removed hosts out of the mesh. */
static int attach_access(struct weftd_service *service)
{
	set_mesh(service->context->worker, service->context->mesh);
	return 0;
}

static void detach_access(struct weftd_service *service)
{
	set_mesh(service->context->worker, NULL);
}

const struct service_ops access_service = {
	.init = init_access,
	.attach = attach_access,
	.update = update_access,
	.reload = confirm_rules,
	.detach = detach_access,
};
