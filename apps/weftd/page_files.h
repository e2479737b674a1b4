/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The files in page/, which embed_page.cmake compiles into weftd.
 */
#ifndef WEFTD_PAGE_FILES_H
#define WEFTD_PAGE_FILES_H

#include <stddef.h>

struct page_file {
	const char *path, *type;
	const unsigned char *data;
	size_t len_bytes;
};

extern const struct page_file page_files[]; /* the last has no path */

#endif
