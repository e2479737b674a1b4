/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moves a NIC from its kernel driver to vfio-pci, and back.
 */
#include "common/output.h"
#include "nic/setup.h"

#include <fcntl.h>
#include <glob.h>
#include <string.h>
#include <unistd.h>
#include <weft/errors.h>

#define DEVICE "/sys/bus/pci/devices/%s"
/* Exists while the interface lacks its recorded settings, so that a repeated --undo does not take the driver's return for all. */
#define RESTORE_MARKER "/run/weft-nic-%s.restore"
#define INTERFACE_POLLS 100u
#define INTERFACE_POLL_US 50000u

/* driver "": none. */
static int rebind(const struct nic_setup *setup, const char *driver, const char *override)
{
	char path[PATH_MAX], now[NIC_NAME_BYTES];
	int rc = nic_write_text(nic_path(setup, path, DEVICE "/driver_override", setup->pci), 0,
				*override ? override : "\n");

	if (rc < 0 || strcmp(nic_link(setup, "driver", now), driver) == 0)
		return rc;
	if (*now)
		rc = nic_write_text(nic_path(setup, path, DEVICE "/driver/unbind", setup->pci), 0, setup->pci);
	if (rc == 0 && *driver)
		rc = nic_write_text(nic_path(setup, path, "/sys/bus/pci/drivers/%s/bind", driver), 0, setup->pci);
	return rc;
}

int nic_bind(const struct nic_setup *setup)
{
	int rc = access("/sys/bus/pci/drivers/vfio-pci", F_OK) == 0 ? 0 : RUN_TOOL(NULL, "modprobe", "vfio-pci");

	if (rc == 0 && access("/sys/module/vfio_iommu_type1", F_OK) < 0)
		(void)RUN_TOOL(NULL, "modprobe", "vfio_iommu_type1"); /* it may be built in */
	return rc ?: rebind(setup, "vfio-pci", "vfio-pci");
}

const char *nic_first_entry(const struct nic_setup *setup, const char *pattern, char name[NIC_NAME_BYTES])
{
	char path[PATH_MAX];
	glob_t found = {0};

	(void)glob(nic_path(setup, path, DEVICE "/%s", setup->pci, pattern), 0, NULL, &found);
	snprintf(name, NIC_NAME_BYTES, "%s", found.gl_pathc ? basename(found.gl_pathv[0]) : "");
	globfree(&found);
	return name;
}

static int restore_interface(const struct nic_setup *setup)
{
	const char *wanted = text_field(setup->record, "interface");
	char name[NIC_NAME_BYTES] = "";
	int rc = 0;

	/* udev gives it its name a moment after the driver has made it. */
	for (unsigned int i = 0; i < INTERFACE_POLLS && strcmp(name, wanted) != 0; i++) {
		usleep(INTERFACE_POLL_US);
		if (!*nic_first_entry(setup, "net/*", name))
			nic_first_entry(setup, "virtio*/net/*", name);
	}
	if (!*name)
		return weft_set_error(WEFT_ENODEV, "%s has its driver again, but no interface: see dmesg", setup->pci);
	/* Linux before 6.2 renames only an interface that is down. */
	if (strcmp(name, wanted) != 0)
		rc = RUN_TOOL(NULL, "ip", "link", "set", "dev", name, "down")
			     ?: RUN_TOOL(NULL, "ip", "link", "set", "dev", name, "name", wanted);
	return interface_restore(rc == 0 ? wanted : name, json_object_get(setup->record, "saved")) ?: rc;
}

bool nic_has_other_driver(const struct nic_setup *setup)
{
	char now[NIC_NAME_BYTES];

	return *nic_link(setup, "driver", now) && strcmp(now, "vfio-pci") != 0 &&
	       strcmp(now, text_field(setup->record, "driver")) != 0;
}

int nic_unbind(const struct nic_setup *setup)
{
	const char *driver = text_field(setup->record, "driver");
	char now[NIC_NAME_BYTES], marker[PATH_MAX], cause[300];
	int rc = 0;

	nic_path(setup, marker, RESTORE_MARKER, setup->pci);
	if (strcmp(nic_link(setup, "driver", now), driver) != 0 && *text_field(setup->record, "interface"))
		rc = nic_write_text(marker, O_CREAT, "");
	rc = rc ?: rebind(setup, driver, text_field(setup->record, "driver_override"));
	if (rc < 0 || access(marker, F_OK) < 0)
		return rc;
	rc = restore_interface(setup);
	if (rc == 0) {
		unlink(marker);
		return 0;
	}
	snprintf(cause, sizeof cause, "%s", weft_last_error());
	return weft_set_error(-rc,
			      "%s is not fully restored: %s; fix that and repeat --undo, or remove %.100s to skip it",
			      text_field(setup->record, "interface"), cause, marker);
}
