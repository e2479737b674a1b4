/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps Prometheus's series bounded while short-lived processes come and go. See docs/observe/monitoring.md. */
#ifndef WEFTD_CHURN_H
#define WEFTD_CHURN_H

#include <jansson.h>

/* Takes the text of weft_metrics_prometheus, and gives it merged; NULL: no memory. state begins as an empty object. */
char *churn_merge(json_t *state, char *text, double now_s);

#endif
