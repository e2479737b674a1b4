/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Typed values, which the configuration holds. In libweft-control.so.
 *
 * A struct weft_value is small, may be copied, and owns nothing: a string, bytes, a list or a map points at memory
 * elsewhere. Scalars are made without allocation, and everything is read in place:
 *
 *   struct weft_field fields[] = {{"host", weft_value_string("db1")}, {"port", weft_value_integer(5432)}};
 *   struct weft_value *db;
 *
 *   if (weft_value_map(fields, 2, &db) == 0) {
 *           puts(weft_value_find(db, "host").string);
 *           weft_value_free(&db);
 *   }
 *
 * A value that a function returns through a struct weft_value ** is one allocation, which includes everything that it
 * points to.
 */
#ifndef WEFT_VALUE_H
#define WEFT_VALUE_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/* The limit on the nesting of lists and maps. */
#define WEFT_VALUE_DEPTH_MAX 32
/* The size limit of an encoded value, and of a YAML document. The configuration accepts less: see weft_config(3). */
#define WEFT_VALUE_BYTES_MAX (1u << 30)

enum weft_value_type {
	/* No value, with all fields zero. Lookups return it if they find nothing. It cannot be stored */
	WEFT_VALUE_NONE,
	WEFT_VALUE_INTEGER,
	WEFT_VALUE_FLOAT, /* IEEE 754 binary64; all NaNs are the same value */
	WEFT_VALUE_BOOLEAN,
	WEFT_VALUE_STRING, /* UTF-8, with a NUL at its end and none inside */
	WEFT_VALUE_BYTES,
	WEFT_VALUE_LIST,
	WEFT_VALUE_MAP, /* from strings to values, in the order of strcmp */
};

struct weft_value {
	enum weft_value_type type;
	size_t len_bytes; /* of string, without its NUL, or of bytes */
	union {
		int64_t integer;
		double real;
		bool boolean;
		const char *string;
		const void *bytes; /* of a list or a map too: its items, encoded */
	};
};

struct weft_field {
	const char *key;
	struct weft_value value;
};

/* Make a scalar value. The last two keep their argument. Thread: any. */
WEFT_API struct weft_value weft_value_integer(int64_t integer);
WEFT_API struct weft_value weft_value_float(double real);
WEFT_API struct weft_value weft_value_boolean(bool boolean);
WEFT_API struct weft_value weft_value_string(const char *string);
WEFT_API struct weft_value weft_value_bytes(const void *bytes, size_t len_bytes);

/*
 * Make a list, a map from fields in any order, and a copy of a value. Each copies its arguments, and the caller owns
 * the result. Errors: -WEFT_EINVAL (a duplicate key, text that is not UTF-8, WEFT_VALUE_NONE, too deep),
 * -WEFT_EMSGSIZE, -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_value_list(const struct weft_value *items, size_t count, struct weft_value **out);
WEFT_API int weft_value_map(const struct weft_field *fields, size_t count, struct weft_value **out);
WEFT_API int weft_value_copy(const struct weft_value *value, struct weft_value **out);
/* Frees a value that the library allocated, or NULL, and sets *value to NULL. Thread: any. */
WEFT_API void weft_value_free(struct weft_value **value);

/*
 * Access the items of a list or a map; other values have none. Access by index takes constant time, and by key
 * logarithmic time. A missing item gives WEFT_VALUE_NONE or NULL. What they return is borrowed from the memory that the
 * argument points at. Thread: any.
 */
WEFT_API size_t weft_value_count(const struct weft_value *value);
WEFT_API struct weft_value weft_value_at(const struct weft_value *value, size_t index);
WEFT_API const char *weft_value_key(const struct weft_value *map, size_t index);
WEFT_API struct weft_value weft_value_find(const struct weft_value *map, const char *key);

/* Returns whether two values have the same encoding: 1 is not 1.0, nor is 0.0 -0.0. Borrows its arguments.
 * Thread: any. */
WEFT_API bool weft_value_equal(const struct weft_value *a, const struct weft_value *b);
/* Returns "integer", "float" and so on, as a schema has them. The string is static. Thread: any. */
WEFT_API const char *weft_value_type_name(enum weft_value_type type);

/* Returns the length of a value's encoding, and writes it if size_bytes is enough. Each value has exactly one
 * encoding, the same on all hosts. Checks nothing. Borrows its arguments. Thread: any. */
WEFT_API size_t weft_value_encode(const struct weft_value *value, void *out, size_t size_bytes);
/* Decodes and validates untrusted bytes, at any alignment, in one pass. *out keeps data, which must not change.
 * Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_value_decode(const void *data, size_t len_bytes, struct weft_value *out);

/*
 * Reads one YAML document, or JSON: from a text, which errors call `name` (NULL: errors give no location), or from a
 * file. With a schema (docs/guide/schema.md), which may be NULL, the value must fit it. An error names the file, line
 * and key, and for an unknown key the nearest known one.
 *
 * Scalars are typed by the core schema of YAML 1.2, so `no` and `on` are strings; bytes are `!!binary`. An empty
 * document is an empty map. Aliases and merge keys are expanded, up to 100,000 values and 8 MiB. Null and a duplicate
 * key are errors. Borrows its arguments. The caller owns the result. Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE,
 * -WEFT_ENOMEM, and the errors of reading a file. Thread: any.
 */
WEFT_API int weft_value_from_yaml(const char *text, size_t len_bytes, const char *name, const struct weft_value *schema,
				  struct weft_value **out);
WEFT_API int weft_value_from_file(const char *file, const struct weft_value *schema, struct weft_value **out);

/* Says that something in a document is not taken as written. message is "FILE:LINE: PATH: WHAT". Both are borrowed. */
typedef void weft_yaml_note_fn(const char *path, const char *message, void *user);

/* Like weft_value_from_yaml, but a null in a map or a list is skipped and reported to on_note, unless that is NULL.
 * Notes may come before a failure. Borrows its arguments. The caller owns the result. Thread: any. */
WEFT_API int weft_value_from_yaml_notes(const char *text, size_t len_bytes, const char *name,
					const struct weft_value *schema, weft_yaml_note_fn *on_note, void *user,
					struct weft_value **out);
/*
 * Returns the line, counted from 1, of the item in a YAML text that a path of keys and indices such as
 * "discovery/0/dns" leads to, or 0 if there is none. Use it for errors that only the application can find. Borrows its
 * arguments. Thread: any.
 */
WEFT_API unsigned int weft_value_yaml_line(const char *text, size_t len_bytes, const char *path);

enum weft_yaml_style {
	WEFT_YAML_LINE,  /* {ports: [1, 2]}: one line */
	WEFT_YAML_BLOCK, /* a line for each item */
};
/*
 * Formats a value as a text, without a newline at its end, that weft_value_from_yaml reads as an equal value. Borrows
 * value. The caller owns the text, and frees it with free(3). Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE, -WEFT_ENOMEM.
 * Thread: any.
 */
WEFT_API int weft_value_to_yaml(const struct weft_value *value, enum weft_yaml_style style, char **out);

/* Checks that schema is a valid schema, and that value, unless it is NULL, fits it. Borrows its arguments.
 * Errors: -WEFT_EINVAL, whose message gives the location. Thread: any. */
WEFT_API int weft_value_validate(const struct weft_value *value, const struct weft_value *schema);

WEFT_END_DECLS

#endif
