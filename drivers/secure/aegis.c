/* SPDX-License-Identifier: Apache-2.0 */
/* Finds AEGIS in libsodium at run time, so that one build serves hosts with and without version 1.0.19. */
#include "secure/module.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

#define LIBRARY "libsodium.so.26"

static bool find(void *library, const char *prefix, const char *name, void *function)
{
	char symbol[64];
	void *address;

	snprintf(symbol, sizeof symbol, "%s_%s", prefix, name);
	address = dlsym(library, symbol);
	memcpy(function, (const void *)&address, sizeof address);
	return address;
}

static int call(void *library, const char *name)
{
	int (*function)(void);

	return find(library, "sodium", name, (void *)&function) ? function() : -1;
}

/* Without these instructions libsodium computes AES in software, which is slow. */
static bool has_hardware(void *library)
{
	return (call(library, "runtime_has_aesni") > 0 && call(library, "runtime_has_avx") > 0) ||
	       call(library, "runtime_has_armcrypto") > 0;
}

bool weft__aegis_load(const char *prefix, struct weft__aegis *out)
{
	void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL); /* never closed: workers may encrypt until the exit */
	size_t (*tag_bytes)(void);

	return library && call(library, "init") >= 0 && has_hardware(library) &&
	       find(library, prefix, "abytes", (void *)&tag_bytes) && tag_bytes() == WEFT__SECURE_TAG_MAX &&
	       find(library, prefix, "encrypt", (void *)&out->encrypt) &&
	       find(library, prefix, "decrypt", (void *)&out->decrypt);
}
