/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's commands: who may do what, and what comes of it.
 */
#include "registry/registry.h"

#include "registry/record.h"
#include "registry/service.h"

#include <inttypes.h>
#include <stdio.h>
#include <weft/errors.h>

static void set_condition(struct weft_instance *instance, enum weft_condition condition, bool holds)
{
	instance->conditions = holds ? instance->conditions | condition : instance->conditions & ~(uint32_t)condition;
}

static void set_load(struct weft_instance *instance, uint32_t load)
{
	instance->load = load;
	set_condition(instance, WEFT_OVERLOADED, instance->load_max && load > instance->load_max);
}

static void answer_with(struct state_command *command, const struct weft_instance *instance)
{
	Pb__RegistryResult *result = weft__scratch_take(command->scratch, sizeof *result);
	struct record *record = weft__scratch_take(command->scratch, sizeof *record);

	weft__record_encode(instance, record);
	pb__registry_result__init(result);
	result->record = (ProtobufCBinaryData){record->len_bytes, record->data};
	command->result->registry = result;
}

static int no_instance(const struct service *service, uint64_t token)
{
	if (!token)
		return weft_set_error(WEFT_ENOENT, "%s is not registered", name_text(&service->name));
	return weft_set_error(WEFT_ENOENT, "%s has no instance with token %" PRIu64, name_text(&service->name), token);
}

/* What is not the process's to say. Its pid is: the member may know it by another. */
static void stamp(const struct state_command *command, const struct service *service, struct weft_instance *instance)
{
	const struct author *author = command->session->author;

	instance->token = weft__store_revision(command->store) + 1;
	instance->since_ns = command->wall_ns;
	snprintf(instance->name, sizeof instance->name, "%s", name_text(&service->name));
	snprintf(instance->program, sizeof instance->program, "%s", author->program);
	snprintf(instance->member, sizeof instance->member, "%s", author->member);
	snprintf(instance->zone, sizeof instance->zone, "%s", author->zone);
	instance->conditions &= WEFT_DRAINING;
	set_condition(instance, WEFT_UNHEALTHY, *instance->probe);
	set_load(instance, instance->load);
}

/* An owner that registers again keeps its token, and what others have said of it. */
static void inherit(struct weft_instance *instance, const struct weft_instance *old)
{
	instance->token = old->token;
	instance->since_ns = old->since_ns;
	set_condition(instance, WEFT_DRAINING, old->conditions & WEFT_DRAINING);
	if (strcmp(instance->probe, old->probe) == 0 && strcmp(instance->peer, old->peer) == 0)
		set_condition(instance, WEFT_UNHEALTHY, old->conditions & WEFT_UNHEALTHY);
}

/* A unique instance is alone under its name, so the oldest tells for all. */
static int check_free(struct state_command *command, struct service *service, const struct weft_instance *instance)
{
	struct weft_instance oldest;

	if (!service->count || !weft__service_get(service, service->seats[0].token, &oldest))
		return 0;
	if (!oldest.unique && !instance->unique)
		return 0;
	answer_with(command, &oldest);
	return weft_set_error(WEFT_EEXIST, "%s is already registered%s by %s (pid %u at member %s, token %" PRIu64 ")",
			      instance->name, oldest.unique ? "" : ", as a shared name,", oldest.program, oldest.pid,
			      oldest.member, oldest.token);
}

static int apply_register(struct state_command *command, struct service *service, const Pb__RegistryCommand *message)
{
	struct weft_instance instance, old;
	int rc;

	if (!weft__record_decode(message->record.data, message->record.len, &instance))
		return weft_set_error(WEFT_EPROTO, "the record for %s cannot be read", name_text(&service->name));
	stamp(command, service, &instance);
	rc = weft__instance_check(&instance);
	if (rc < 0)
		return rc;
	if (!weft__service_get(service, weft__service_token_of(service, command->session->id), &old))
		rc = check_free(command, service, &instance);
	else if (old.unique == instance.unique)
		inherit(&instance, &old);
	else
		rc = weft_set_error(WEFT_EINVAL, "%s cannot change between shared and unique: unregister it first",
				    instance.name);
	if (rc == 0)
		rc = weft__service_register(service, &instance, command->session->id,
					    weft__record_node_id(message->record.data));
	if (rc == 0)
		answer_with(command, &instance);
	return rc;
}

static int apply_unregister(struct state_command *command, struct service *service)
{
	return weft__service_remove(service, weft__service_token_of(service, command->session->id));
}

static int apply_load(struct state_command *command, struct service *service, const Pb__RegistryCommand *message)
{
	struct weft_instance instance;

	if (weft__service_get(service, message->token, &instance) != command->session->id)
		return no_instance(service, message->token);
	set_load(&instance, message->value);
	return weft__service_put(service, &instance, command->session->id);
}

static int drain_one(struct service *service, uint64_t token, bool draining)
{
	struct weft_instance instance;
	uint64_t owner = weft__service_get(service, token, &instance);

	if (!owner)
		return no_instance(service, token);
	set_condition(&instance, WEFT_DRAINING, draining);
	return weft__service_put(service, &instance, owner);
}

static int apply_drain(struct service *service, const Pb__RegistryCommand *message)
{
	int rc = 0;

	if (message->token || !service->count)
		return drain_one(service, message->token, message->value);
	for (unsigned int index = 0; index < service->count && rc == 0; index++)
		rc = drain_one(service, service->seats[index].token, message->value);
	return rc;
}

/* Without a session it may come twice, or late. The member puts that right after its next probe. */
static int apply_probed(struct state_command *command, struct service *service, const Pb__RegistryCommand *message)
{
	struct weft_instance instance;
	const struct session *owner = weft__session_find(command->state,
							 weft__service_get(service, message->token, &instance));

	if (!owner || !*instance.probe)
		return no_instance(service, message->token);
	if (command->session || owner->member != command->member)
		return weft_set_error(WEFT_EPERM, "only its own member probes an instance of %s",
				      name_text(&service->name));
	set_condition(&instance, WEFT_UNHEALTHY, !message->value);
	return weft__service_put(service, &instance, owner->id);
}

static int dispatch(struct state_command *command, struct service *service, const Pb__RegistryCommand *message)
{
	if (message->what == PB__REGISTRY_COMMAND__WHAT__PROBED)
		return apply_probed(command, service, message);
	if (!command->session)
		return weft_set_error(WEFT_EINVAL, "a change to %s needs a session", name_text(&service->name));
	switch (message->what) {
	case PB__REGISTRY_COMMAND__WHAT__REGISTER:
		return apply_register(command, service, message);
	case PB__REGISTRY_COMMAND__WHAT__UNREGISTER:
		return apply_unregister(command, service);
	case PB__REGISTRY_COMMAND__WHAT__LOAD:
		return apply_load(command, service, message);
	case PB__REGISTRY_COMMAND__WHAT__DRAIN:
		return apply_drain(service, message);
	default:
		return weft_set_error(WEFT_ENOTSUP, "the registry has no command %d", (int)message->what);
	}
}

static int apply_registry(struct state_command *command, const Pb__RegistryCommand *message)
{
	struct service service;
	int rc = weft__service_begin(&service, command->store, message->name);

	if (rc == 0)
		rc = dispatch(command, &service, message);
	return rc < 0 ? rc : weft__service_end(&service);
}

/* All keys of the session go in one revision. */
static int release_key(struct state_command *command, const struct version *owned)
{
	struct weft_instance instance;
	struct service service;
	int rc;

	/* What is not the record that its key promises has come with a bad snapshot, and just goes. */
	if (!weft__record_decode(version_value(owned), owned->value_bytes, &instance) ||
	    weft__service_begin(&service, command->store, instance.name) < 0 ||
	    key_compare(version_key(owned), weft__name_record_key(&service.name, instance.token)) != 0)
		return weft__store_delete(command->store, version_key(owned));
	rc = weft__service_remove(&service, instance.token);
	return rc < 0 ? rc : weft__service_end(&service);
}

static int apply(struct state_command *command, const Pb__Command *message)
{
	return apply_registry(command, message->registry);
}

static const struct command_handler handlers[] = {{PB__COMMAND__WHAT_REGISTRY, COMMAND_FROM_ANY, apply}, {0}};
static const char key_spaces[] = {KEY_REGISTRY, 0};

const struct state_service weft__registry_service = {
	.handlers = handlers,
	.key_spaces = key_spaces,
	.release = release_key,
};
