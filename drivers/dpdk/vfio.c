/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read-only DMA mappings. rte_dev_dma_map always asks for write access, which sealed memory refuses, so these go straight to DPDK's
 * VFIO container. The PMDs that use vfio need only an mbuf's IOVA, so DPDK does not have to know of them.
 */
#include "dpdk/dpdk.h"

#include <dirent.h>
#include <linux/vfio.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define CONTAINER_PATH "/dev/vfio/vfio"

/* A container answers only once it has a device. */
static bool is_active_container(DIR *fds, const char *name)
{
	struct vfio_iommu_type1_info info = {.argsz = sizeof info};
	char path[sizeof CONTAINER_PATH + 1] = "";

	return readlinkat(dirfd(fds), name, path, sizeof path - 1) > 0 && strcmp(path, CONTAINER_PATH) == 0 &&
	       ioctl((int)strtol(name, NULL, 10), VFIO_IOMMU_GET_INFO, &info) == 0;
}

/* In DPDK 22.11, rte_vfio_get_container_fd opens a new container instead. */
int weft__vfio_container(void)
{
	DIR *fds = opendir("/proc/self/fd");
	const struct dirent *entry;
	int fd = -1, count = 0;

	if (!fds)
		return -1;
	while ((entry = readdir(fds)))
		if (is_active_container(fds, entry->d_name)) {
			fd = (int)strtol(entry->d_name, NULL, 10);
			count++;
		}
	closedir(fds);
	return count == 1 ? fd : -1;
}

bool weft__is_read_only(const struct weft_segment *pages)
{
	uintptr_t at = (uintptr_t)pages->base, end = at + pages->len_bytes;
	FILE *maps = fopen("/proc/self/maps", "re");
	char *text = NULL, *rest;
	size_t size = 0;

	while (maps && at < end && getline(&text, &size, maps) > 0) { /* "FROM-TO rwxp ...", in ascending order */
		uintptr_t from = strtoul(text, &rest, 16), to = strtoul(rest + 1, &rest, 16);

		if (to <= at)
			continue;
		if (from > at || strncmp(rest, " r-", 3) != 0)
			break;
		at = to;
	}
	free(text);
	if (maps)
		fclose(maps);
	return at >= end;
}

bool weft__vfio_map_read_only(int container_fd, const struct weft_segment *pages)
{
	struct vfio_iommu_type1_dma_map map = {.argsz = sizeof map,
					       .flags = VFIO_DMA_MAP_FLAG_READ,
					       .vaddr = (uintptr_t)pages->base,
					       .iova = (uintptr_t)pages->base,
					       .size = pages->len_bytes};

	return ioctl(container_fd, VFIO_IOMMU_MAP_DMA, &map) == 0;
}

void weft__vfio_unmap(int container_fd, const struct weft_segment *pages)
{
	struct vfio_iommu_type1_dma_unmap unmap = {.argsz = sizeof unmap,
						   .iova = (uintptr_t)pages->base,
						   .size = pages->len_bytes};

	(void)ioctl(container_fd, VFIO_IOMMU_UNMAP_DMA, &unmap); /* fails only for a part of a mapping */
}
