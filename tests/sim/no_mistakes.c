/* SPDX-License-Identifier: Apache-2.0 */
#include "mistake.h"

#include <stddef.h>

const char *const mistake_names[] = {NULL};
