/* SPDX-License-Identifier: Apache-2.0 */
#include "doctor/nics.h"
#include "common/output.h"

#include "host/system.h"

#include <ctype.h>
#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define NAME_BYTES 64
#define NODE_TYPE_IWARP 4
#define ROCE_MTU_MIN 1120 /* for 1024 bytes of payload */

/* Names are empty where the NIC has no such thing. */
struct nic {
	char pci[NAME_BYTES], driver[NAME_BYTES], interface[NAME_BYTES], rdma[NAME_BYTES], link_layer[NAME_BYTES];
	uint64_t numa, mtu, speed_mbps;
	bool has_iommu, is_iwarp;
};

/* What the verbs driver can do on a family, by the kernel driver of its PCI function. */
static const struct {
	const char *driver, *works, *note;
} verbs_families[] = {
	{"mlx5_core", "yes", ""},
	{"rxe", "yes", "Soft-RoCE, which runs in the kernel"},
	{"ice", "no", "no shared receive queues: use ud"},
	{"iavf", "no", "no shared receive queues: use ud"},
	{"idpf", "setup", "no type 2 memory windows: use ud, or WEFT_TRUST=job, which lets peers read all messages"},
	{"bnxt_en", "setup",
	 "no memory windows: use ud, or WEFT_TRUST=job on all nodes, which lets peers read all messages"},
};

/* ---- reading ---- */

static void copy_name(char name[NAME_BYTES], const char *text)
{
	snprintf(name, NAME_BYTES, "%.63s", text);
	for (char *at = name; *at; at++)
		if (!isgraph((unsigned char)*at))
			*at = '?';
}

/* The last component of the first path that matches DIRECTORY/PATTERN; name stays as it is without one. */
static void first_entry(const char *directory, const char *pattern, char name[NAME_BYTES])
{
	char path[PATH_MAX];
	glob_t found = {0};

	if (snprintf(path, sizeof path, "%s/%s", directory, pattern) < (int)sizeof path &&
	    glob(path, 0, NULL, &found) == 0)
		copy_name(name, basename(found.gl_pathv[0]));
	globfree(&found);
}

static void read_pci(const char *directory, struct nic *nic)
{
	char path[PATH_MAX], target[PATH_MAX] = "", group[NAME_BYTES] = "";

	copy_name(nic->pci, basename(directory));
	if (snprintf(path, sizeof path, "%s/driver", directory) < (int)sizeof path &&
	    readlink(path, target, sizeof target - 1) > 0)
		copy_name(nic->driver, basename(target));
	first_entry(directory, "virtio*/net/*", nic->interface);
	first_entry(directory, "net/*", nic->interface);
	first_entry(directory, "infiniband/*", nic->rdma);
	first_entry(directory, "iommu_group/devices", group);
	nic->has_iommu = *group &&
			 strcmp(system_line(directory, "/iommu_group/name", group, sizeof group), "vfio-noiommu") != 0;
	nic->numa = system_number(directory, "/numa_node");
}

static void read_ports(const char *root, struct nic *nic)
{
	char path[2 * NAME_BYTES];

	snprintf(path, sizeof path, "/sys/class/net/%s/mtu", nic->interface);
	nic->mtu = system_number(root, path);
	snprintf(path, sizeof path, "/sys/class/net/%s/speed", nic->interface);
	nic->speed_mbps = system_number(root, path);
	snprintf(path, sizeof path, "/sys/class/infiniband/%s/node_type", nic->rdma);
	nic->is_iwarp = system_number(root, path) == NODE_TYPE_IWARP;
	snprintf(path, sizeof path, "/sys/class/infiniband/%s/ports/1/link_layer", nic->rdma);
	system_line(root, path, nic->link_layer, sizeof nic->link_layer);
}

/* ---- advice ---- */

/* works is "yes", "setup" (after what the note says), "no" or "unknown". Takes setting, which may be NULL. */
static json_t *advice(const char *works, json_t *setting, const char *note)
{
	return json_pack("{s:s,s:o?,s:s}", "works", works, "setting", setting, "note", note);
}

static bool is_infiniband(const struct nic *nic)
{
	return strcmp(nic->link_layer, "InfiniBand") == 0;
}

static json_t *advise_udp(const struct nic *nic)
{
	if (!*nic->interface)
		return advice("no", NULL, "no kernel interface");
	return advice("yes", json_string("WEFT_LISTEN=udp:ADDRESS:PORT"), "");
}

static json_t *advise_dpdk(const struct nic *nic)
{
	json_t *setting;

	if (!*nic->pci || is_infiniband(nic) || strcmp(nic->driver, "efa") == 0)
		return advice("no", NULL, "not a PCI Ethernet NIC");
	setting = json_sprintf("WEFT_DPDK_DEVICE=%s", nic->pci);
	if (strncmp(nic->driver, "mlx", 3) == 0)
		return advice(strcmp(nic->driver, "mlx5_core") == 0 ? "yes" : "unknown", setting,
			      "keep its kernel driver; needs CAP_NET_RAW and CAP_NET_ADMIN");
	if (strcmp(nic->driver, "vfio-pci") == 0 && nic->has_iommu)
		return advice("yes", setting, "");
	if (strcmp(nic->driver, "vfio-pci") == 0 || strstr(nic->driver, "uio"))
		return advice("yes", setting, "no IOMMU is used: needs root and huge pages");
	return advice("setup", setting,
		      nic->has_iommu
			      ? "`weft nic setup` binds it to vfio-pci, which takes it from the kernel"
			      : "enable the IOMMU and bind it to vfio-pci, or bind it to a uio driver; either takes "
				"it from the kernel");
}

/* Why neither RDMA driver works; NULL if one may. */
static const char *rdma_obstacle(const struct nic *nic)
{
	if (!*nic->rdma)
		return "no RDMA device";
	if (nic->is_iwarp)
		return "iWARP is not supported: switch to RoCE v2 if the NIC has it";
	if (!is_infiniband(nic) && strcmp(nic->link_layer, "Ethernet") != 0)
		return "neither InfiniBand nor RoCE";
	return NULL;
}

static json_t *rdma_advice(const struct nic *nic, const char *network, const char *works, const char *note)
{
	if (rdma_obstacle(nic))
		return advice("no", NULL, rdma_obstacle(nic));
	if (strcmp(works, "no") == 0)
		return advice(works, NULL, note);
	return advice(works, json_sprintf("WEFT_VERBS_DEVICE=%s WEFT_LISTEN=%s::PORT", nic->rdma, network), note);
}

static json_t *advise_verbs(const struct nic *nic)
{
	for (size_t i = 0; i < sizeof verbs_families / sizeof *verbs_families; i++)
		if (strcmp(nic->driver, verbs_families[i].driver) == 0)
			return rdma_advice(nic, "verbs", verbs_families[i].works,
					   is_infiniband(nic) ? "needs an IPoIB address" : verbs_families[i].note);
	return rdma_advice(nic, "verbs", "unknown", "try it with weft selftest");
}

static json_t *advise_ud(const struct nic *nic)
{
	if (is_infiniband(nic))
		return rdma_advice(nic, "ud", "yes", "needs an IPoIB address");
	if (nic->mtu < ROCE_MTU_MIN)
		return rdma_advice(nic, "ud", "setup", "raise the MTU to 1500 or more");
	return rdma_advice(nic, "ud", "yes", "");
}

/* ---- the list ---- */

static json_t *name_or_null(const char *name)
{
	return *name ? json_string(name) : json_null();
}

static json_t *number_or_null(uint64_t number)
{
	return number > INT_MAX ? json_null() : json_integer((json_int_t)number);
}

static void add_nic(json_t *nics, const char *root, struct nic *nic)
{
	read_ports(root, nic);
	json_array_append_new(nics, json_pack("{s:o,s:o,s:o,s:o,s:o,s:o,s:o,s:{s:o,s:o,s:o,s:o}}", "pci",
					      name_or_null(nic->pci), "interface", name_or_null(nic->interface),
					      "rdma_device", name_or_null(nic->rdma), "driver",
					      name_or_null(nic->driver), "numa_node", number_or_null(nic->numa), "mtu",
					      number_or_null(nic->mtu), "speed_mbps", number_or_null(nic->speed_mbps),
					      "networks", "udp", advise_udp(nic), "dpdk", advise_dpdk(nic), "verbs",
					      advise_verbs(nic), "ud", advise_ud(nic)));
}

static void list_directory(const char *root, const char *directory, glob_t *out)
{
	char pattern[PATH_MAX];

	*out = (glob_t){0};
	if (snprintf(pattern, sizeof pattern, "%s%s/*", root, directory) < (int)sizeof pattern)
		(void)glob(pattern, 0, NULL, out);
}

json_t *nics_find(const char *root)
{
	json_t *nics = json_array();
	char text[NAME_BYTES];
	glob_t found;

	list_directory(root, "/sys/bus/pci/devices", &found);
	for (size_t i = 0; i < found.gl_pathc; i++) {
		struct nic nic = {0};

		if (strncmp(system_line(found.gl_pathv[i], "/class", text, sizeof text), "0x02", 4) != 0)
			continue; /* not a network controller */
		read_pci(found.gl_pathv[i], &nic);
		add_nic(nics, root, &nic);
	}
	globfree(&found);
	list_directory(root, "/sys/class/infiniband", &found);
	for (size_t i = 0; i < found.gl_pathc; i++) {
		struct nic nic = {.driver = "rxe", .numa = SYSTEM_UNKNOWN};

		if (!*system_line(found.gl_pathv[i], "/parent", text, sizeof text))
			continue; /* only Soft-RoCE has this file */
		copy_name(nic.interface, text);
		copy_name(nic.rdma, basename(found.gl_pathv[i]));
		add_nic(nics, root, &nic);
	}
	globfree(&found);
	return nics;
}

static const char *text_of(const json_t *object, const char *key, const char *otherwise)
{
	return *text_field(object, key) ? text_field(object, key) : otherwise;
}

void nics_print(const json_t *nics)
{
	const char *network;
	json_t *nic, *entry;
	size_t i;

	json_array_foreach(nics, i, nic) {
		const json_t *numa = json_object_get(nic, "numa_node");
		char node[32] = "";

		if (json_is_integer(numa))
			snprintf(node, sizeof node, ", NUMA node %d", (int)json_integer_value(numa));
		print_columns((int[]){-4, -22, 0}, "nic\t%s\t%s, driver %s%s",
			      text_of(nic, "pci", text_field(nic, "rdma_device")),
			      text_of(nic, "interface", "no interface"), text_of(nic, "driver", "none"), node);
		json_object_foreach(json_object_get(nic, "networks"), network, entry) {
			const char *setting = text_of(entry, "setting", ""), *note = text_of(entry, "note", "");

			print_columns((int[]){-11, -7, 0}, "      %s\t%s\t%s%s%s", network, text_of(entry, "works", ""),
				      setting, *setting && *note ? "; " : "", note);
		}
	}
}
