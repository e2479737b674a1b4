/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Error codes, and the message of the last failure.
 *
 * A function that can fail returns int: 0, or a negative -WEFT_E... code. Counts and sizes are returned through
 * pointers; functions that return a count (bursts, polls) return it unsigned and cannot fail. Codes up to 1999 equal
 * Linux errno values, and weft's own start at 2000. Output parameters are written only on success.
 */
#ifndef WEFT_ERRORS_H
#define WEFT_ERRORS_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/* This table generates the enum, the names, the texts and their test. Its rows are X(name, number, text). */
#define WEFT_ERROR_TABLE(X)                                                             \
	X(EPERM, 1, "operation not permitted")                                          \
	X(ENOENT, 2, "no such thing")                                                   \
	X(EINTR, 4, "interrupted")                                                      \
	X(EIO, 5, "input/output error")                                                 \
	X(ENXIO, 6, "no such device or address")                                        \
	X(EBADF, 9, "bad descriptor")                                                   \
	X(EAGAIN, 11, "try again later")                                                \
	X(ENOMEM, 12, "out of memory")                                                  \
	X(EACCES, 13, "permission denied")                                              \
	X(EFAULT, 14, "bad address")                                                    \
	X(EBUSY, 16, "in use")                                                          \
	X(EEXIST, 17, "exists already")                                                 \
	X(ENODEV, 19, "no such driver or device")                                       \
	X(EINVAL, 22, "invalid argument")                                               \
	X(EMFILE, 24, "too many open descriptors")                                      \
	X(ENOSPC, 28, "no space left")                                                  \
	X(EPIPE, 32, "the other side is gone")                                          \
	X(ERANGE, 34, "out of range")                                                   \
	X(ENOSYS, 38, "not provided by this system")                                    \
	X(EPROTO, 71, "the peer broke the protocol")                                    \
	X(EMSGSIZE, 90, "message too long")                                             \
	X(ENOTSUP, 95, "not supported")                                                 \
	X(EADDRINUSE, 98, "name or address in use")                                     \
	X(ETIMEDOUT, 110, "deadline passed")                                            \
	X(ECONNREFUSED, 111, "nobody listens there")                                    \
	X(ECANCELED, 125, "cancelled")                                                  \
	X(EPEERRESET, 2000, "the peer is another incarnation or gone; outcome unknown") \
	X(EFORK, 2001, "this handle belongs to the parent process of a fork")           \
	X(EVERSION, 2002, "incompatible versions")                                      \
	X(EQUOTA, 2003, "quota used up")                                                \
	X(EDEGRADED, 2004, "a required capability is unavailable")                      \
	X(ETRUNCATED, 2005, "the message was longer than the buffer")                   \
	X(EUNREACHABLE, 2006, "no path to the peer")                                    \
	X(ECLOSED, 2007, "closed")                                                      \
	X(ENOCHANNEL, 2008, "the peer has no such channel")                             \
	X(ECONFLICT, 2009, "the state conflicts with the change")                       \
	X(ECOMPACTED, 2010, "that revision is no longer kept")                          \
	X(ESTALE, 2011, "the member hears no leader; its data may be stale")            \
	X(EEXPIRED, 2012, "the session or lease has ended")

enum weft_error {
#define WEFT_ERROR_ENUM(name, number, text) WEFT_##name = (number),
	WEFT_ERROR_TABLE(WEFT_ERROR_ENUM)
#undef WEFT_ERROR_ENUM
};

/* Return the name ("WEFT_EAGAIN") and short text of a code, given positive or negative. Unknown codes give "WEFT_E?"
 * and "unknown error". The strings are static. Thread: any. */
WEFT_API const char *weft_error_name(int code);
WEFT_API const char *weft_error_text(int code);

/* Returns the WEFT_E... code (positive) for an errno value. Values without a code become WEFT_EIO. Thread: any. */
WEFT_API int weft_error_from_errno(int errno_value);

/* The size of the longest error message, including its terminating zero. */
#define WEFT_ERROR_BYTES 512

/*
 * Returns the message of this thread's last failed weft call, which says what failed, on what, and what to do about it.
 * It is empty if no call has failed, and a successful call does not change it. The result is borrowed until this
 * thread's next weft call. Thread: any.
 */
WEFT_API const char *weft_last_error(void);

/*
 * Sets the error message and returns -code, so that the code which detects a failure can write: return
 * weft_set_error(WEFT_EINVAL, "...", ...). Copies the text (at most 511 bytes), which may quote weft_last_error(). If
 * descriptors, memory or file size ran out, it adds the resource limit that applies, and to a refused system call it
 * adds that seccomp is in use. It formats text, so it is not for the data path. Thread: any.
 */
WEFT_API int weft_set_error(int code, const char *format, ...) WEFT_PRINTF(2, 3);

/* Like weft_set_error, but for the data path: it neither formats nor copies. Keeps text, which must be a string
 * literal or what weft_last_error returned on this thread; NULL stands for weft_error_text(code). Thread: any. */
WEFT_API int weft_set_error_static(int code, const char *text);

/* Holds the previous message while a call is in progress. Put it on the stack. Its field is private. */
struct weft_error_scope {
	char previous[WEFT_ERROR_BYTES];
};

/*
 * Put these around a call whose steps may fail without a message, or fail and be recovered from. `begin` saves the
 * message and clears it. `end` returns result. If that is 0 or more it restores the saved message; if it is an error
 * and no message was set, it sets the text of the code. Scopes nest. Not for the data path. Thread: any, the same for
 * both.
 */
WEFT_API void weft_error_scope_begin(struct weft_error_scope *scope);
WEFT_API int weft_error_scope_end(const struct weft_error_scope *scope, int result);

/* Prints "PREFIX: message" of the last error to standard error; PREFIX is the program's name when NULL. Returns 1,
 * so that main can `return weft_fail(NULL)`. It waits at most 3 s for a reader that stalls. Thread: any. */
WEFT_API int weft_fail(const char *prefix);

WEFT_END_DECLS

#endif
