/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages of the mirror protocol, given to a small running tree. The input is a series of records: a byte that picks the
 * receiver and the attachment that the message claims, a length byte, and the message.
 */
#include "mirror/mirror_private.h"
#include "tree.h"

#define RECORDS_MAX 32

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void give(uint8_t choice, const uint8_t *body, size_t len_bytes)
{
	struct tree_host *host = &tree.hosts[(choice & 7) % tree.count];
	const struct mirror *mirror = host->mirror;
	const struct mirror_link stranger = {.attachment = 1, .name = "stranger"};
	const struct mirror_link *links[] = {&mirror->parent, &mirror->children[0].link,
					     &mirror->search.attempts[0].candidate, &stranger};
	const struct mirror_link link = *links[choice >> 3 & 3];
	Pb__MirrorMessage head = MIRROR_MESSAGE(NONE);
	uint8_t message[32 + UINT8_MAX];
	size_t head_bytes;

	head.group = TREE_GROUP;
	head.attachment = link.attachment;
	head_bytes = pb__mirror_message__pack(&head, message);
	memcpy(message + head_bytes, body, len_bytes);
	(void)weft__mirror_receive(host->mirror, link.name, message, head_bytes + len_bytes, tree.now_ns);
	host->has_input = true;
	tree_run((uint64_t)(choice >> 5) * 20 * MIRROR_MS);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	tree_open(1, 2, 1, NULL);
	tree.checks = false;
	tree_commit(1);
	for (unsigned int i = 0; i < 3; i++)
		tree_add_mirror(NULL);
	tree_run(300 * MIRROR_MS);
	for (unsigned int i = 0; i < RECORDS_MAX && size >= 2; i++) {
		size_t len_bytes = MIN(data[1], size - 2);

		give(data[0], data + 2, len_bytes);
		data += 2 + len_bytes;
		size -= 2 + len_bytes;
	}
	tree_commit(2);
	tree_run(300 * MIRROR_MS);
	tree_close();
	return 0;
}
