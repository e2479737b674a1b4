/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `unload ROUNDS PLUGIN ARGUMENT...` loads the plug-in, calls its main and unloads it, again and again. It does not link weft.
 * Afterwards it prints how many descriptors it has gained, and which of weft's libraries are still mapped.
 */
#include <dlfcn.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>

static long count(const char *pattern)
{
	glob_t found;
	long number = glob(pattern, 0, NULL, &found) == 0 ? (long)found.gl_pathc : 0;

	globfree(&found);
	return number;
}

int main(int argc, char **argv)
{
	static const char *const libraries[] = {"libweft.so.0", "libweft-control.so.0", "libweft-discovery.so.0"};
	long fds = count("/proc/self/fd/*");

	for (long round = argc > 2 ? strtol(argv[1], NULL, 10) : 0; round > 0; round--) {
		void *plugin = dlopen(argv[2], RTLD_NOW);
		int (*plugin_main)(int, char **);

		if (!plugin)
			return 2;
		*(void **)&plugin_main = dlsym(plugin, "main");
		if (plugin_main(argc - 2, argv + 2) != 0 || dlclose(plugin) != 0)
			return 1;
	}
	printf("descriptors gained: %ld\n", count("/proc/self/fd/*") - fds);
	for (size_t i = 0; i < sizeof libraries / sizeof *libraries; i++)
		if (dlopen(libraries[i], RTLD_NOW | RTLD_NOLOAD))
			printf("mapped: %s\n", libraries[i]);
	return 0;
}
