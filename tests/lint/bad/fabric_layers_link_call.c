/* SPDX-License-Identifier: Apache-2.0 */
#include <weft/node.h>

void stop(struct weft_node *node)
{
	weft_node_stop(node);
}
