/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registrations, when their session, connection or cluster ends.
 */
#include "rig.h"

#include <weft/registry.h>

static void give_up_helper(enum weft_registration_event event, const struct weft_instance *instance, void *told)
{
	HOLDS(event == WEFT_REGISTRATION_LOST && instance->unique);
	OK(weft_registry_unregister_async(rig.control, "helper", WEFT_NEVER, NULL, NULL));
	*(bool *)told = true;
}

static void register_boss_and_helper(bool *told)
{
	struct weft_register_opts opts;

	weft_register_opts_init(&opts, sizeof opts);
	opts.on_event = give_up_helper;
	opts.user = told;
	opts.unique = true;
	OK(weft_registry_register(rig.control, "boss", &opts, SOON, NULL));
	opts.unique = false;
	OK(weft_registry_register(rig.control, "helper", &opts, SOON, NULL));
}

void a_name_that_is_given_up_when_another_is_lost_hears_no_more(void)
{
	bool told = false;

	rig_begin();
	register_boss_and_helper(&told);
	OK(weft__front_close_session(rig.member.front, rig.control->session.id, rig.control->session.attachment, NULL,
				     NULL));
	UNTIL(told && weft_list_empty(&rig.control->registrations));
	rig_end();
}

static void close_keeper(int status, const struct weft_instance *instance, void *keeper)
{
	HOLDS(status == -WEFT_ECLOSED && !instance && !weft_list_empty(&rig.control->observers));
	weft_config_keeper_close(keeper);
}

void the_last_callbacks_of_a_connection_may_close_what_it_has(void)
{
	struct weft_config_keeper *keeper;

	rig_begin();
	OK(weft_config_lease_keep(rig.control, 1, NULL, NULL, &keeper));
	OK(weft_registry_register_async(rig.control, "it", NULL, WEFT_NEVER, close_keeper, &keeper));
	rig_end();
	HOLDS(!keeper);
}

static void note_end(int status, const struct weft_instance *instance, void *user)
{
	(void)instance;
	note_status(status, user);
}

void names_and_waits_end_when_only_another_cluster_is_left(void)
{
	struct weft_register_opts opts;
	struct weft_control *standby;
	struct front *stranger;
	int status = 1, synced = 1;
	bool told = false;

	rig_begin();
	register_boss_and_helper(&told);
	standby = rig_connect();
	weft_register_opts_init(&opts, sizeof opts);
	opts.standby = true;
	OK(weft_registry_register_async(standby, "boss", &opts, WEFT_NEVER, note_end, &status));
	UNTIL(!weft_list_empty(&standby->watches.active));

	rig.member.leads = false; /* so that each door is waited for */
	OK(weft__front_open(&rig.member, rig.member.node, &rig.member.opts, &stranger));
	stranger->group++;
	rig_restart();
	UNTIL(rig.events[WEFT_CONTROL_CONNECTED] == 4);
	HOLDS(!told && !rig.events[WEFT_CONTROL_OTHER_CLUSTER]);

	weft__front_drain(rig.member.front);
	OK(weft_control_sync_async(rig.control, WEFT_NEVER, note_status, &synced));
	IS(weft_registry_wait(rig.control, "nobody", NULL, SOON, NULL), -WEFT_EUNREACHABLE);
	SAYS("founded anew");
	UNTIL(told && status == -WEFT_EUNREACHABLE && synced == -WEFT_EUNREACHABLE);
	IS(rig.events[WEFT_CONTROL_OTHER_CLUSTER], 2);
	weft__front_close(&stranger);
	weft_control_close(&standby);
	rig_end();
}
