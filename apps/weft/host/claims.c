/* SPDX-License-Identifier: Apache-2.0 */
#include "host/claims.h"

#include "common/output.h"
#include "host/system.h"

#include <unistd.h>
#include <weft_internal/claims.h>

struct claim_listing {
	const struct weft_topology *topology;
	json_t *claims;
};

static void add_claim(const struct weft__claim *claim, void *user)
{
	const struct claim_listing *listing = user;
	char path[32], name[32], printable[32];
	struct weft_topology_cpu cpu;

	snprintf(path, sizeof path, "/proc/%d/comm", claim->pid);
	to_ascii(system_line("", path, name, sizeof name), printable, sizeof printable);
	if (weft_topology_find_cpu(listing->topology, claim->cpu, &cpu))
		json_array_append_new(listing->claims,
				      json_pack("{si si ss si ss sb sb}", "cpu", cpu.cpu, "core", cpu.core, "role",
						weft__claim_role_name(claim->role), "pid", claim->pid, "program",
						*printable ? printable : "?", "far_from_nic", claim->is_far,
						"always_polls", claim->always_polls));
}

json_t *claims_list(const struct weft_topology *topology)
{
	struct claim_listing listing = {.topology = topology};
	int fd = weft__claims_open();

	if (fd < 0)
		return NULL;
	listing.claims = json_array();
	weft__claims_each(fd, add_claim, &listing);
	close(fd);
	return listing.claims;
}
