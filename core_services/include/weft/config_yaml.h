/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A namespace of the configuration, or a folder of it, as a YAML document. In libweft-control.so.
 *
 *   db:                           # a mapping is a folder
 *     port: 5432                  # the path db/port
 *     labels: !map {tier: gold}   # one value, a map, at db/labels
 *   db/pool/size: 8               # a key may be several names
 *
 * Values are as weft_value_from_yaml_notes reads them. Each null that is skipped, each empty mapping, each key with a
 * '/', and each mapping that is stored as one value because its keys make no path, gets a note: to on_note, or else to
 * the log.
 *
 * A folder is a path, with or without '/' at its end; NULL or "" is the whole namespace. Paths with a lease belong to
 * the process that renews it, and are neither exported nor pruned. Calls wait, and may fail, as weft_control(3) says.
 */
#ifndef WEFT_CONFIG_YAML_H
#define WEFT_CONFIG_YAML_H

#include <weft/config.h>

WEFT_BEGIN_DECLS

struct weft_yaml {
	const char *text; /* NULL: there is no such document */
	size_t len_bytes;
	const char *name; /* of its file, for errors; may be NULL */
};

/* Of before and after, one may be WEFT_VALUE_NONE. path is NULL for the schema. All are borrowed. */
typedef void weft_config_diff_fn(const char *path, const struct weft_value *before, const struct weft_value *after,
				 void *user);

struct weft_config_import_opts {
	size_t size;
	const char *ns;
	const char *folder; /* the folder that receives the document */
	struct weft_yaml document;
	struct weft_yaml schema;      /* becomes the namespace's in the same transaction */
	bool prune;                   /* deletes the folder's paths that the document lacks */
	unsigned int flags;           /* of enum weft_config_flags */
	weft_config_diff_fn *on_diff; /* after success, for each thing that was changed; may be NULL */
	void *user;
	weft_yaml_note_fn *on_note; /* while the documents are read; may be NULL */
	/* Not 0: a difference that is too large for one transaction is committed in several. Each request then has this long */
	uint64_t batch_timeout_ns;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_config_import_opts_init(struct weft_config_import_opts *opts, size_t size);

/*
 * Makes the folder match the document, in one transaction that has only the differences. A second import changes
 * nothing and wakes no watcher. out may be NULL. Borrows its arguments. Errors: those of weft_config_commit, whose
 * limits hold for the difference; -WEFT_EINVAL names the file, line and path; -WEFT_ECONFLICT after eight concurrent
 * changes in a row.
 *
 * With batch_timeout_ns, deadline_ns is not used. Batches are not atomic together and overwrite concurrent changes;
 * on_diff follows each, and after an error the import can be repeated. Thread: owner.
 */
WEFT_API int weft_config_import(struct weft_control *control, const struct weft_config_import_opts *opts,
				uint64_t deadline_ns, struct weft_config_result *out);

/*
 * Exports the folder range->prefix at one revision, as a text without a newline at its end. Importing the text gives
 * the same paths, types and values. as_of may be NULL. The caller owns the text, and frees it with free(3).
 * Errors: those of weft_config_list; -WEFT_EMSGSIZE: the text would be longer than an import reads, 1 GiB.
 * Thread: owner.
 */
WEFT_API int weft_config_export(struct weft_control *control, const struct weft_config_range *range,
				uint64_t deadline_ns, char **out, uint64_t *as_of);

/* Checks that schema is a namespace's schema, and that document is a whole namespace that fits it. Either may have
 * no text. Needs no cluster. Borrows its arguments. Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE, -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_config_validate(const struct weft_yaml *document, const struct weft_yaml *schema);
/* Like weft_config_validate, but reports the notes that an import would give. on_note may be NULL. Thread: any. */
WEFT_API int weft_config_validate_notes(const struct weft_yaml *document, const struct weft_yaml *schema,
					weft_yaml_note_fn *on_note, void *user);

WEFT_END_DECLS

#endif
