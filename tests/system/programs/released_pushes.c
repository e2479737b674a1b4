/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into weftd: its cache's pushes lack the flag for directories, like those of version 0.1.
 */
#include <dlfcn.h>
#include <string.h>
#include <weft/cache_cluster.h>
#include <weft/mesh.h>

enum { TYPE_AT = 1, FLAGS_AT = 2, TYPE_PUSH = 4, FLAG_DIRECTORY = 4 };

int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data, size_t len_bytes)
{
	__typeof__(weft_mesh_send) *real;
	uint8_t copy[512];

	*(void **)&real = dlsym(RTLD_NEXT, "weft_mesh_send");
	if (service != WEFT_CACHE_MESH_SERVICE || len_bytes <= FLAGS_AT || len_bytes > sizeof copy)
		return real(mesh, member, service, data, len_bytes);
	memcpy(copy, data, len_bytes);
	if (copy[TYPE_AT] == TYPE_PUSH)
		copy[FLAGS_AT] &= (uint8_t)~FLAG_DIRECTORY;
	return real(mesh, member, service, copy, len_bytes);
}
