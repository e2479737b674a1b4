/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The NICs of a host, and which of weft's drivers work on each (docs/operate/nics.md). Only sysfs is read.
 */
#ifndef DOCTOR_NICS_H
#define DOCTOR_NICS_H

#include <jansson.h>

/* An array with one object per NIC, from ROOT/sys (root "": this host). Gives. */
json_t *nics_find(const char *root);
void nics_print(const json_t *nics);

#endif
