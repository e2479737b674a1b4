/* SPDX-License-Identifier: Apache-2.0 */
/* `weft pki`: shared keys, and a small certificate authority. The functions return 0 or a negative code. */
#ifndef PKI_H
#define PKI_H

#include <stdbool.h>

struct pki {
	const char *argument, *argument_name;
	const char *ca, *out, *application;
	bool member;
	int days;
};

int pki_init(const struct pki *pki);
int pki_issue(const struct pki *pki);
int pki_revoke(const struct pki *pki);

#endif
