/* SPDX-License-Identifier: Apache-2.0 */
#include "verbs/wanted.h"

#include <infiniband/verbs.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/parse.h>
#include <weft_internal/host_settings.h>

static atomic_bool is_host_strict; /* guards no other data */

const char *weft__verbs_wanted(void)
{
	const char *wanted = secure_getenv("WEFT_VERBS_DEVICE");

	return wanted && *wanted ? wanted : NULL;
}

int weft__verbs_check_transport(struct ibv_device *device)
{
	const char *name = ibv_get_device_name(device);

	if (device->transport_type == IBV_TRANSPORT_IB) /* includes RoCE */
		return 0;
	if (device->transport_type == IBV_TRANSPORT_IWARP)
		return weft_set_error(WEFT_ENODEV,
				      "the RDMA device %s uses iWARP, which weft does not support: switch it to "
				      "RoCE v2, or use udp or dpdk",
				      name);
	return weft_set_error(WEFT_ENODEV,
			      "the RDMA device %s is neither InfiniBand nor RoCE (EFA, for example): use udp or dpdk",
			      name);
}

static const char *relaxed_ordering(void)
{
	const char *text = secure_getenv("WEFT_RDMA_RELAXED_ORDERING");

	return text && *text ? text : atomic_load_explicit(&is_host_strict, memory_order_relaxed) ? "no" : "yes";
}

unsigned int weft__verbs_ordering(void)
{
	return strcmp(relaxed_ordering(), "no") == 0 ? 0 : IBV_ACCESS_RELAXED_ORDERING;
}

int weft__verbs_check_wanted(void)
{
	const char *wanted = weft__verbs_wanted();
	char names[256] = "";
	bool found = false;
	size_t len = 0;
	int count = 0, rc = 0;
	struct ibv_device **all;

	if (weft__verbs_ordering() && strcmp(relaxed_ordering(), "yes") != 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_RDMA_RELAXED_ORDERING is \"%.20s\": write yes or no",
				      relaxed_ordering());
	all = ibv_get_device_list(&count);
	for (int i = 0; all && i < count; i++) {
		const char *name = ibv_get_device_name(all[i]);

		if ((!wanted || strcmp(name, wanted) == 0) && (!found || rc < 0)) {
			found = true;
			rc = weft__verbs_check_transport(all[i]);
		}
		if (len < sizeof names)
			len += (size_t)snprintf(names + len, sizeof names - len, "%s%s", i ? ", " : "", name);
	}
	if (all)
		ibv_free_device_list(all);
	if (found || !wanted)
		return rc;
	return weft_set_error(WEFT_ENODEV,
			      "WEFT_VERBS_DEVICE is \"%.64s\", and the RDMA devices of this machine are: %s", wanted,
			      count ? names : "none");
}

int weft__verbs_read_settings(int *traffic_class)
{
	const struct weft__host_settings host = weft__host_settings_get();
	const char *text = secure_getenv("WEFT_RDMA_TRAFFIC_CLASS");
	bool is_set = text && *text;
	uint64_t value = 0;

	if (is_set && weft_parse_number(text, 0, UINT8_MAX, &value) < 0)
		return weft_set_error(WEFT_EINVAL,
				      "WEFT_RDMA_TRAFFIC_CLASS is \"%.20s\": give a number from 0 to 255, the DSCP "
				      "times 4 plus the ECN bits",
				      text);
	atomic_store_explicit(&is_host_strict, host.has_strict_ordering, memory_order_relaxed);
	*traffic_class = is_set ? (int)value : host.has_traffic_class ? host.traffic_class : -1;
	return 0;
}
