/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory on a GPU, which only Open MPI can copy. Thread: the application's.
 */
#ifndef WOMPI_DEVICE_H
#define WOMPI_DEVICE_H

#include <ompi_config.h>

#include <opal/datatype/opal_convertor.h>
#include <string.h>

#if OPAL_MAJOR_VERSION >= 5
#include <opal/mca/accelerator/base/base.h>
#define WOMPI_CONVERTOR_DEVICE CONVERTOR_ACCELERATOR
#else
#include <opal/runtime/opal_params.h>
#define WOMPI_CONVERTOR_DEVICE CONVERTOR_CUDA
#endif

static inline bool wompi_has_devices(void)
{
#if OPAL_MAJOR_VERSION >= 5
	return strcmp(opal_accelerator_base_selected_component.base_version.mca_component_name, "null") != 0;
#else
	return opal_cuda_support;
#endif
}

#endif
