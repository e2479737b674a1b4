/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The module weft._readonly. memoryview.toreadonly() leaves the writable cffi buffer within reach as `obj`, where numpy finds it,
 * and a write to sealed memory kills the process. Python classes cannot export buffers before 3.12.
 */
#define Py_LIMITED_API 0x030b0000
#include <Python.h>

#include "fast.h"

struct readonly {
	PyObject head;
	Py_buffer source;
};

static PyObject *create(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
	PyObject *self = PyType_GenericNew(type, arguments, keywords);

	if (self != NULL && !PyArg_ParseTuple(arguments, "y*", &((struct readonly *)self)->source))
		Py_CLEAR(self);
	return self;
}

static void destroy(PyObject *self)
{
	PyObject *type = (PyObject *)Py_TYPE(self);

	PyBuffer_Release(&((struct readonly *)self)->source);
	PyObject_Free(self);
	Py_DECREF(type);
}

static int get_buffer(PyObject *self, Py_buffer *view, int flags)
{
	const Py_buffer *source = &((struct readonly *)self)->source;

	return PyBuffer_FillInfo(view, self, source->buf, source->len, 1, flags);
}

PyMODINIT_FUNC PyInit__readonly(void);

PyMODINIT_FUNC PyInit__readonly(void)
{
	static PyType_Slot slots[] = {{Py_tp_new, create},
				      {Py_tp_dealloc, destroy},
				      {Py_bf_getbuffer, get_buffer},
				      {0}};
	static PyType_Spec spec = {.name = "weft._readonly.ReadOnly",
				   .basicsize = sizeof(struct readonly),
				   .slots = slots};
	static PyMethodDef functions[] = {{"normalize_system_exit", py_normalize_system_exit, METH_O, NULL}, {0}};
	static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "weft._readonly", .m_size = -1,
					 .m_methods = functions};
	PyObject *type = PyType_FromSpec(&spec), *module = type != NULL ? PyModule_Create(&definition) : NULL;

	if (module != NULL && PyModule_AddObjectRef(module, "ReadOnly", type) < 0)
		Py_CLEAR(module);
	Py_XDECREF(type);
	type = module != NULL ? py_fast_path_type() : NULL;
	if (type == NULL || PyModule_AddObjectRef(module, "FastPath", type) < 0)
		Py_CLEAR(module);
	Py_XDECREF(type);
	return module;
}
