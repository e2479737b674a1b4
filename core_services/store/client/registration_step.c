/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The next command that a registration needs, and what it makes of the answer.
 */
#include "client/registration.h"
#include "registry/record.h"

#include <inttypes.h>
#include <stdio.h>
#include <weft/log.h>

#define DOUBT_NS UINT64_C(100000000) /* word of a rival's death may be on its way */
#define RETRY_NS UINT64_C(100000000)
#define REFUSED_RETRY_NS UINT64_C(1000000000)

static void go_on_in(struct registration *registration, uint64_t pause_ns)
{
	registration->next_command_ns = pause_ns ? weft_worker_renew_now(registration->worker) + pause_ns : 0;
	registration_kick(registration);
}

static void register_in(struct registration *registration, uint64_t pause_ns)
{
	registration->outdated = true;
	go_on_in(registration, pause_ns);
}

static void tell(struct registration *registration, enum weft_registration_event event,
		 const struct weft_instance *instance)
{
	if (registration->on_event)
		registration->on_event(event, instance, registration->user);
}

static void let_go(struct registration *registration)
{
	registration->held.token = 0;
	weft__client_watch_close(&registration->watch);
}

void weft__registration_lose(struct registration *registration)
{
	struct weft_instance lost = registration->held;

	if (!lost.token)
		return;
	let_go(registration);
	register_in(registration, 0);
	if (!registration->established)
		return;
	weft_log(WEFT_LOG_WARN, "registry", "name %s token %" PRIu64 " lost with its session action %s", lost.name,
		 lost.token,
		 lost.unique ? "the process must stop acting as its owner"
			     : "it is registered again, unless it is a lock or a barrier");
	registration->wish.conditions = lost.conditions & WEFT_DRAINING;
	if (lost.unique) {
		registration->established = false;
		weft__registration_answer(registration,
					  weft_set_error(WEFT_EEXPIRED, "%s was lost with its session", lost.name),
					  NULL);
	}
	tell(registration, WEFT_REGISTRATION_LOST, &lost);
}

static void on_record(int status, const Pb__Change *change, bool more, const struct client_watcher *watcher)
{
	struct registration *registration = watcher->user;
	struct weft_instance now;

	(void)more;
	if (status < 0) { /* registering again tells how things stand */
		register_in(registration, RETRY_NS);
	} else if (!registration->held.token) {
		if (!change->created)
			register_in(registration, 0);
	} else if (!change->created) {
		weft__registration_lose(registration);
	} else if (weft__record_decode(change->value.data, change->value.len, &now) &&
		   now.conditions != registration->held.conditions) {
		registration->held.conditions = now.conditions;
		if (registration->established)
			tell(registration, WEFT_REGISTRATION_CHANGED, &now);
	}
}

static void follow(struct registration *registration, uint64_t token, uint64_t revision)
{
	struct client_watcher watcher = {.tell = on_record, .user = registration};

	weft__client_watch_close(&registration->watch);
	if (weft__client_watch(registration->control, weft__name_record_key(&registration->name, token), revision + 1,
			       watcher, &registration->watch) < 0)
		register_in(registration, RETRY_NS);
}

static void accepted(struct registration *registration, const struct weft_instance *instance, uint64_t revision)
{
	bool was_established = registration->established, is_back = !registration->held.token;
	bool has_changed = instance->conditions != registration->held.conditions;
	bool is_awaited = registration->wanted && !registration->outdated;

	registration->held = *instance;
	follow(registration, instance->token, revision);
	if (is_awaited) {
		registration->established = true;
		weft__registration_answer(registration, 0, instance);
	}
	if (was_established && registration->established && (is_back || has_changed))
		tell(registration, is_back ? WEFT_REGISTRATION_REGAINED : WEFT_REGISTRATION_CHANGED, instance);
}

static void contested(struct registration *registration, const struct weft_instance *rival, uint64_t revision)
{
	if (registration->standby || registration->established) {
		follow(registration, rival->token, revision);
	} else if (!registration->doubted) {
		registration->doubted = true;
		follow(registration, rival->token, revision);
		register_in(registration, DOUBT_NS);
	} else {
		weft__registration_answer(registration, weft_set_error(WEFT_EEXIST, "%s", registration->refusal),
					  rival);
	}
}

static void failed(struct registration *registration, int status)
{
	bool will_pass = status == -WEFT_EEXPIRED || status == -WEFT_EBUSY || status == -WEFT_EAGAIN;

	if (!will_pass && registration->held.token) { /* what was refused must not come true later */
		uint32_t load = registration->wish.load;

		if (strcmp(registration->wish.peer, registration->held.peer) != 0)
			registration->node_id = 0;
		registration->wish = registration->held;
		registration->wish.load = load;
	}
	register_in(registration, will_pass || registration->call ? RETRY_NS : REFUSED_RETRY_NS);
	if (!will_pass)
		weft__registration_answer(registration, status, NULL);
}

static void on_registered(int status, const Pb__Result *result, const struct client_then *then)
{
	struct registration *registration = then->user;
	struct weft_instance instance;
	bool has_instance = result && result->registry &&
			    weft__record_decode(result->registry->record.data, result->registry->record.len, &instance);

	registration->busy = false;
	registration_kick(registration);
	if (status == 0 && !has_instance)
		status = weft_set_error(WEFT_EPROTO, "the member's answer to a registration cannot be read");
	snprintf(registration->refusal, sizeof registration->refusal, "%s", status < 0 ? weft_last_error() : "");
	if (has_instance && instance.token != registration->held.token)
		weft__registration_lose(registration);
	if (has_instance && status == 0)
		accepted(registration, &instance, result->revision);
	else if (!registration->wanted || registration->outdated)
		return; /* it was of a wish that is no more */
	else if (has_instance && status == -WEFT_EEXIST)
		contested(registration, &instance, result->revision);
	else
		failed(registration, status);
}

static void on_unregistered(int status, const Pb__Result *result, const struct client_then *then)
{
	struct registration *registration = then->user;

	(void)result;
	registration->busy = false;
	if (status == 0)
		let_go(registration);
	go_on_in(registration, status < 0 ? RETRY_NS : 0);
}

static void on_reported(int status, const Pb__Result *result, const struct client_then *then)
{
	struct registration *registration = then->user;

	(void)result;
	registration->busy = false;
	if (status == 0)
		registration->held.load = registration->reported;
	registration_kick(registration);
}

static void send_command(struct registration *registration, Pb__RegistryCommand *message, client_result_fn *done)
{
	struct client_then then = {.done = done, .user = registration};
	Pb__Command command = PB__COMMAND__INIT;
	int rc;

	message->name = (char *)name_text(&registration->name);
	command.what_case = PB__COMMAND__WHAT_REGISTRY;
	command.registry = message;
	registration->busy = true;
	rc = weft__client_command(registration->control, &command, WEFT_NEVER, then);
	if (rc < 0)
		done(rc, NULL, &then);
}

static void send_register(struct registration *registration)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	const struct network *network = &registration->control->network;
	struct record record;

	if (registration->has_shared_address && !network->is_settled)
		return; /* until weft__registrations_network_changed */
	if (registration->has_shared_address && network->is_joined)
		weft__network_addresses_for(registration->control, registration->node_id, registration->wish.addresses,
					    sizeof registration->wish.addresses);
	weft__record_encode(&registration->wish, &record);
	weft__record_set_node_id(&record, registration->node_id);
	message.what = PB__REGISTRY_COMMAND__WHAT__REGISTER;
	message.record = (ProtobufCBinaryData){record.len_bytes, record.data};
	registration->outdated = registration->must_replace = false;
	send_command(registration, &message, on_registered);
}

static void send_unregister(struct registration *registration)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;

	message.what = PB__REGISTRY_COMMAND__WHAT__UNREGISTER;
	send_command(registration, &message, on_unregistered);
}

static void send_load(struct registration *registration)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	uint64_t now_ns = weft_worker_renew_now(registration->worker);

	if (now_ns < registration->next_report_ns) {
		weft_timer_set(registration->worker, &registration->step, registration->next_report_ns);
		return;
	}
	registration->next_report_ns = now_ns + registration->load_interval_ns;
	message.what = PB__REGISTRY_COMMAND__WHAT__LOAD;
	message.token = registration->held.token;
	message.value = registration->reported = registration->wish.load;
	send_command(registration, &message, on_reported);
}

void weft__registration_step(struct weft_timer *timer, void *user)
{
	struct registration *registration = user;
	bool is_held = registration->held.token;

	(void)timer;
	if (registration->busy)
		return;
	if (is_held && (!registration->wanted || registration->must_replace ||
			registration->held.unique != registration->wish.unique))
		send_unregister(registration);
	else if (registration->wanted && registration->outdated)
		send_register(registration);
	else if (is_held && registration->held.load != registration->wish.load)
		send_load(registration);
	else if (!registration->wanted && weft_list_empty(&registration->calls))
		weft__registration_free(registration);
	else if (!registration->wanted)
		weft__registration_answer(registration, 0, NULL);
}
