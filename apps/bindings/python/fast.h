/* SPDX-License-Identifier: Apache-2.0 */
/* The per-message path. Include Python.h first. */
#ifndef WEFT_PYTHON_FAST_H
#define WEFT_PYTHON_FAST_H

/* A new reference to the type FastPath, or NULL with an exception. */
PyObject *py_fast_path_type(void);

#endif
