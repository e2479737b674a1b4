/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The host's plan: the NICs that weft chooses by default, and who has each core.
 */
#include "host/claims.h"
#include "host/network.h"
#include "info/info.h"

#include <string.h>
#include <weft_internal/nic.h>

static json_t *nic_json(const char *use, const struct weft__nic *nic)
{
	return json_pack("{ss ss ss si si si sb}", "use", use, "name", nic->name, "address", nic->host, "numa_node",
			 nic->numa_node, "speed_mbps", nic->speed_mbps, "mtu", nic->mtu_bytes, "rdma", nic->has_rdma);
}

/* The kernel no longer shows a NIC that is bound to vfio-pci. */
static json_t *dpdk_json(const json_t *record)
{
	const char *address = text_field(record, "address");
	struct weft__nic nic;
	json_t *json;

	(void)weft__nic_of_pci(text_field(record, "pci"), &nic);
	snprintf(nic.name, sizeof nic.name, "%s", text_field(record, "pci"));
	snprintf(nic.host, sizeof nic.host, "%.*s", (int)((strrchr(address, ':') ?: address) - address), address);
	nic.speed_mbps = (unsigned int)integer_field(record, "speed_mbps");
	nic.mtu_bytes = (unsigned int)(integer_field(json_object_get(record, "saved"), "mtu")
					       ?: integer_field(record, "mtu"));
	json = nic_json("data", &nic);
	json_object_set_new(json, "dpdk", json_true());
	return json;
}

static void find_plan(const struct machine *machine, json_t *all)
{
	struct weft__nic nic;
	json_t *nics, *record;

	if (!machine->live)
		return;
	nics = json_array();
	record = network_find_bypass(NULL, NULL);
	if (weft__nic_choose(&(struct weft__nic_query){.goal = WEFT__NIC_REACHABLE}, &nic))
		json_array_append_new(nics, nic_json(record ? "enrollment" : "cluster", &nic));
	if (record)
		json_array_append_new(nics, dpdk_json(record));
	else if (weft__nic_for_data(&nic))
		json_array_append_new(nics, nic_json("data", &nic));
	json_decref(record);
	json_object_set_new(all, "default_nics", nics);
	json_object_set_new(all, "claims", claims_list(machine->topology) ?: json_null());
}

static void print_plan(const json_t *all)
{
	const json_t *each;
	size_t i;

	json_array_foreach(json_object_get(all, "default_nics"), i, each) {
		printf("nic       %s %s  default for %s traffic  mtu %lld", text_field(each, "name"),
		       text_field(each, "address"), text_field(each, "use"), integer_field(each, "mtu"));
		if (integer_field(each, "speed_mbps"))
			printf("  %g Gb/s", real_field(each, "speed_mbps") / 1000);
		if (integer_field(each, "numa_node") >= 0)
			printf("  numa %lld", integer_field(each, "numa_node"));
		puts(flag_field(each, "rdma") ? "  RDMA" : flag_field(each, "dpdk") ? "  DPDK" : "");
	}
	if (json_is_null(json_object_get(all, "claims")))
		puts("claimed   unknown, since /dev/full is not the host's: workers stay unpinned");
	json_array_foreach(json_object_get(all, "claims"), i, each)
		printf("claimed   cpu %lld  %s of %s (pid %lld)%s\n", integer_field(each, "cpu"),
		       text_field(each, "role"), text_field(each, "program"), integer_field(each, "pid"),
		       flag_field(each, "far_from_nic") ? ", far from its NIC" : "");
}

const struct info_section host_plan_sections[] = {{find_plan, print_plan}, {NULL, NULL}};
