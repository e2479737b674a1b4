/* SPDX-License-Identifier: Apache-2.0 */
/* What the module weft._readonly takes from other files. Include Python.h first. */
#ifndef WEFT_PYTHON_FAST_H
#define WEFT_PYTHON_FAST_H

/* A new reference to the type FastPath, or NULL with an exception. */
PyObject *py_fast_path_type(void);
/* Given the module sys, makes its built-in exit create the exception object at once, as Python 3.12 does. */
PyObject *py_normalize_system_exit(PyObject *module, PyObject *sys);

#endif
