/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A command that has --security gets --key-file and --tls-dir from parse_arguments. They are put into the environment, so that
 * they hold for every node of the command and of its children.
 */
#ifndef COMMON_SECURITY_H
#define COMMON_SECURITY_H

#include <argp.h>

#define SECURITY_HELP "key, tls, or none for a trusted network; required beyond loopback"

/* A parser with those options added, if it has --security; else itself. Valid until the next call. */
const struct argp *security_extend(const struct argp *argp);

#endif
