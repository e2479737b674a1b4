/* SPDX-License-Identifier: Apache-2.0 */
#include "with_members.h"

#include "patience.h"

#include <CUnit/Basic.h>

#define LAST_TURNS 64u

struct hub with_members_hubs[WITH_MEMBERS_MAX];
static struct weft_net *nets[WITH_MEMBERS_MAX];
static const struct weft_net_driver *member;

static unsigned int place_of(const struct weft_net *net)
{
	unsigned int i = 0;

	while (i < WITH_MEMBERS_MAX - 1 && nets[i] != net)
		i++;
	CU_ASSERT_PTR_EQUAL_FATAL(nets[i], net);
	return i;
}

static int net_open(const struct weft_net_opts *opts, struct weft_net **out)
{
	struct weft_net_opts leaf_opts = *opts;
	unsigned int i = place_of(NULL);

	with_members_hubs[i].for_one = true;
	hub_open(&with_members_hubs[i]);
	leaf_opts.runtime_dir = with_members_hubs[i].directory;
	leaf_opts.name = HUB_ONE;
	CU_ASSERT_TRUE_FATAL(PATIENCE_UNTIL((void)0, member->open(&leaf_opts, &nets[i]) == 0));
	*out = nets[i];
	return 0;
}

static void net_close(struct weft_net **net)
{
	unsigned int i = place_of(*net);

	/* A member outlives its leaf and sends its farewells on, whenever it has a core. This one is about to end. */
	hub_rest(&with_members_hubs[i]);
	for (unsigned int turns = 0; turns < LAST_TURNS; turns++)
		hub_turn(&with_members_hubs[i]);
	hub_go_on(&with_members_hubs[i]);
	member->close(net);
	hub_remove(&with_members_hubs[i]);
	nets[i] = NULL;
}

const struct weft_net_driver *with_members(void)
{
	static struct weft_net_driver driver;

	member = weft_net_driver_find("member");
	driver = *member;
	driver.open = net_open;
	driver.close = net_close;
	return &driver;
}
