/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The phrases by which log sinks recognise a link's failover. Writers and readers share them, so rewording breaks neither.
 */
#ifndef WEFT_INTERNAL_LINK_LOG_H
#define WEFT_INTERNAL_LINK_LOG_H

/* Each stands between the peer's name and a driver's. */
#define LINK_LOG_BROKEN " path broken driver "
#define LINK_LOG_RESUMED " goes on driver "
#define LINK_LOG_FALLBACK " uses driver "

#endif
