/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Paths with their values as one YAML document, in the form that weft/config_yaml.h describes. In memory a tree is sorted items
 * whose keys are whole paths.
 */
#ifndef WEFT_VALUE_TREE_H
#define WEFT_VALUE_TREE_H

#include "value/document.h"
#include "value/items.h"

/* Folders that are written as mappings inside each other; what is deeper has slashes in its key. */
#define TREE_DEPTH_MAX WEFT_VALUE_DEPTH_MAX

/* Into an empty tree, which is to be freed in any case. Each path gets `folder` in front, which is empty or ends in '/'. */
bool weft__tree_read(const struct reader *reader, const char *text, size_t len_bytes, const char *folder,
		     struct items *tree);
/* Without the first `skip` bytes, which all paths share. Gives. -WEFT_ENOMEM. */
int weft__tree_write(const struct items *tree, size_t skip, char **out);

/* The item of a path, or NULL. */
const struct item *weft__tree_find(const struct items *tree, const char *path, size_t len);
/* Whether each path is known to a checked schema, and its value fits. */
bool weft__tree_fits(const struct items *tree, const struct weft_value *schema, struct flaw *flaw);
/* Whether nothing that it requires is missing, if the tree is a whole namespace. */
bool weft__tree_has_required(struct items *tree, const struct weft_value *schema, struct flaw *flaw);

#endif
