/* SPDX-License-Identifier: Apache-2.0 */
/*
 * USDT probes (docs/observe/metrics.md); not installed. A probe is one nop until a tracer attaches.
 */
#ifndef WEFT_INTERNAL_PROBE_H
#define WEFT_INTERNAL_PROBE_H

#ifdef WEFT_HAVE_USDT
#define SDT_USE_VARIADIC
#include <sys/sdt.h>
#define WEFT__PROBE(name, ...) STAP_PROBEV(weft, name, __VA_ARGS__)
#else
#define WEFT__PROBE(name, ...) ((void)0)
#endif

#endif
