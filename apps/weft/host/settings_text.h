/* SPDX-License-Identifier: Apache-2.0 */
/* Edits the text of weftd.yaml, and keeps the operator's other lines and comments. */
#ifndef HOST_SETTINGS_TEXT_H
#define HOST_SETTINGS_TEXT_H

/* Both give text for free(3), or NULL without memory. */

/* `old` without `founders` and the settings that `lines` has, and then `lines`. */
char *settings_text_merge(const char *old, const char *lines);
/* `text` with each address `from` replaced. */
char *settings_text_replace(const char *text, const char *from, const char *to);

#endif
