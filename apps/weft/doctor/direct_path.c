/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether the running programs of this host reach other hosts directly, or through weftd. Only a path that exists can tell, so this
 * reads what the programs and weftd report.
 */
#include "doctor/checks.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/metrics_reader.h>
#include <weft_internal/direct_socket.h>

/* A label may come from any program of the host. */
static bool is_printable(const char *text)
{
	for (; *text; text++)
		if (*text < ' ' || *text > '~')
			return false;
	return true;
}

/* The text is a cause, a full stop, and the fix. */
static void add_problem(const struct weft_series *series, struct finding *out)
{
	const char *subject = weft_series_label(series, "subject"), *text = weft_series_label(series, "text");
	const char *advice = strstr(text, ". ");

	if (strcmp(weft_series_label(series, "kind"), WEFT__RELAY_PROBLEM) != 0 || !advice || !is_printable(subject) ||
	    !is_printable(text))
		return;
	if (out->severity == SEVERITY_OK) {
		measured(out, "the path %s %.*s", subject, (int)(advice - text), text);
		fix(out, "%s", advice + 2);
	} else {
		measured(out, "; also the path %s", subject);
	}
	worsen(out, SEVERITY_WARN);
}

static void direct_path(const struct machine *machine, struct finding *out)
{
	const struct weft_metrics_query query = {.size = sizeof query,
						 .match = "weft_problem,weft_path_direct",
						 .by = "kind,subject,text"};
	const struct weft_series *series;
	struct weft_metrics *metrics = NULL;
	double direct = 0;

	(void)machine;
	needed(out, "programs that reach other hosts from sockets of their own, since the hop through weftd is slower");
	fix(out, "allow weftd's direct_ports in the firewall of every host");
	if (weft_metrics_open(&metrics) < 0 || weft_metrics_collect(metrics, WEFT_METRICS_HOST, &query) < 0) {
		measured(out, "unknown: %s", weft_last_error());
		weft_metrics_close(&metrics);
		return;
	}
	for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++)
		if (strcmp(series->name, "weft_problem") == 0)
			add_problem(series, out);
		else
			direct += series->value;
	if (out->severity == SEVERITY_OK)
		measured(out, "running programs and weftd have %.0f direct paths, and report none as blocked", direct);
	weft_metrics_close(&metrics);
}

const struct check direct_path_checks[] = {{"direct-path", true, direct_path}, {NULL, false, NULL}};
