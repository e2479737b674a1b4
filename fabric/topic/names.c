/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topics and the patterns that match them.
 */
#include "topic/loss.h"

static bool is_valid_token(const char *token, size_t len, bool is_pattern)
{
	if (is_pattern && len == 1 && (*token == '*' || (*token == '>' && !token[1])))
		return true;
	for (size_t i = 0; i < len; i++)
		if ((unsigned char)token[i] <= ' ' || token[i] == 0x7f || token[i] == '*' || token[i] == '>')
			return false;
	return len > 0;
}

bool weft__topic_is_valid(const char *name, bool is_pattern)
{
	if (!name || strnlen(name, WEFT_TOPIC_NAME_MAX + 1) > WEFT_TOPIC_NAME_MAX)
		return false;
	for (;;) {
		size_t len = strcspn(name, ".");

		if (!is_valid_token(name, len, is_pattern))
			return false;
		if (!name[len])
			return true;
		name += len + 1;
	}
}

int weft__topic_check(const char *name, bool is_pattern)
{
	char shown[65] = "";

	if (weft__topic_is_valid(name, is_pattern))
		return 0;
	for (size_t i = 0; name && name[i] && i < sizeof shown - 1; i++)
		shown[i] = (char)((unsigned char)name[i] < ' ' ? '?' : name[i]);
	return weft_set_error(WEFT_EINVAL,
			      "topic \"%s\": use 1 to %d bytes of tokens separated by dots, without spaces; %s", shown,
			      WEFT_TOPIC_NAME_MAX,
			      is_pattern ? "* must be a whole token, and > the last one"
					 : "only subscribers may use * and >");
}

bool weft__topic_matches(const char *pattern, const char *topic)
{
	for (;;) {
		size_t pattern_len = strcspn(pattern, "."), topic_len = strcspn(topic, ".");

		if (*pattern == '>')
			return true;
		if (*pattern != '*' && (pattern_len != topic_len || memcmp(pattern, topic, topic_len) != 0))
			return false;
		if (!pattern[pattern_len] || !topic[topic_len])
			return pattern[pattern_len] == topic[topic_len];
		pattern += pattern_len + 1;
		topic += topic_len + 1;
	}
}

/* The key is fixed: all versions must agree on the result. */
uint64_t weft__topic_loss_filter(const char *pattern)
{
	if (*pattern == '*' || *pattern == '>')
		return TOPIC_LOSS_ANY;
	return UINT64_C(1) << weft_siphash((const uint64_t[2]){0}, pattern, strcspn(pattern, ".")) % TOPIC_FILTER_BITS;
}
