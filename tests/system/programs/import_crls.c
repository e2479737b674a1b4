/* SPDX-License-Identifier: Apache-2.0 */
/*
 * import_crls PEM...: opens a node with WEFT_TLS_DIR, imports each text, and prints the CRLs in force and whether it is revoked.
 */
#include <stdio.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/node.h>

int main(int argc, char **argv)
{
	struct weft_node *node;
	uint64_t version = 0;
	char *text;

	if (weft_node_open(NULL, &node) < 0)
		return weft_fail("import_crls");
	for (int i = 1; i < argc; i++)
		if (weft_node_import_crls(node, argv[i]) < 0)
			printf("refused\n");
	if (weft_node_export_crls(node, &version, &text) < 0)
		return weft_fail("import_crls");
	printf("%s%s\n", text, weft_node_is_revoked(node) ? "revoked" : "valid");
	free(text);
	weft_node_close(&node);
	return 0;
}
