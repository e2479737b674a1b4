/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Python 3.11's sys.exit creates no SystemExit object unless something catches it, so weft_torch could not watch its code.
 * Assigning to sys.exit would miss the references that exist already, as in sys.exit(main()).
 */
#define Py_LIMITED_API 0x030b0000
#include <Python.h>

#include "fast.h"

#include <string.h>

typedef PyObject *fastcall_fn(PyObject *self, PyObject *const *arguments, Py_ssize_t count);

static fastcall_fn *original_exit;

static PyObject *normalizing_exit(PyObject *self, PyObject *const *arguments, Py_ssize_t count)
{
	PyObject *result = original_exit(self, arguments, count), *type, *value, *traceback;

	PyErr_Fetch(&type, &value, &traceback);
	PyErr_NormalizeException(&type, &value, &traceback);
	PyErr_Restore(type, value, traceback);
	return result;
}

PyObject *py_normalize_system_exit(PyObject *module, PyObject *sys)
{
	const PyModuleDef *definition = PyModule_GetDef(sys);

	(void)module;
	for (PyMethodDef *method = definition ? definition->m_methods : NULL; method && method->ml_name; method++)
		if (!original_exit && strcmp(method->ml_name, "exit") == 0 && method->ml_flags == METH_FASTCALL) {
			original_exit = (fastcall_fn *)(void (*)(void))method->ml_meth;
			method->ml_meth = (PyCFunction)(void (*)(void))normalizing_exit;
		}
	return PyErr_Occurred() ? NULL : Py_NewRef(Py_None);
}
