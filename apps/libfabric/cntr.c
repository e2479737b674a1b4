/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Completion counters.
 */
#include "provider.h"

struct wfi_threshold {
	const struct wfi_cntr *cntr;
	uint64_t value, errors;
};

static struct wfi_cntr *cntr_of(void *fid)
{
	return WEFT_CONTAINER_OF(fid, struct wfi_cntr, fid);
}

void wfi_cntr_count(struct wfi_cntr *cntr, int error)
{
	if (!cntr)
		return;
	++*(error ? &cntr->errors : &cntr->value);
	wfi_wait_notify(&cntr->wait);
}

static uint64_t read_field(struct wfi_cntr *cntr, const uint64_t *field)
{
	uint64_t value;

	wfi_enter(cntr->wait.domain);
	wfi_progress(cntr->wait.domain);
	value = *field;
	if (field == &cntr->errors)
		cntr->errors_seen = value;
	cntr->seen = cntr->value + cntr->errors;
	wfi_leave(cntr->wait.domain);
	return value;
}

static int change(struct wfi_cntr *cntr, uint64_t *field, bool adds, uint64_t value)
{
	wfi_enter(cntr->wait.domain);
	*field = adds ? *field + value : value;
	if (field == &cntr->errors)
		cntr->errors_seen = cntr->errors;
	wfi_wait_notify(&cntr->wait);
	wfi_leave(cntr->wait.domain);
	return 0;
}

static uint64_t read_value(struct fid_cntr *fid)
{
	return read_field(cntr_of(fid), &cntr_of(fid)->value);
}

static uint64_t read_errors(struct fid_cntr *fid)
{
	return read_field(cntr_of(fid), &cntr_of(fid)->errors);
}

static int add_value(struct fid_cntr *fid, uint64_t value)
{
	return change(cntr_of(fid), &cntr_of(fid)->value, true, value);
}

static int set_value(struct fid_cntr *fid, uint64_t value)
{
	return change(cntr_of(fid), &cntr_of(fid)->value, false, value);
}

static int add_errors(struct fid_cntr *fid, uint64_t value)
{
	return change(cntr_of(fid), &cntr_of(fid)->errors, true, value);
}

static int set_errors(struct fid_cntr *fid, uint64_t value)
{
	return change(cntr_of(fid), &cntr_of(fid)->errors, false, value);
}

static bool is_reached(void *argument)
{
	const struct wfi_threshold *threshold = argument;

	return threshold->cntr->value >= threshold->value || threshold->cntr->errors != threshold->errors;
}

static int wait_for(struct fid_cntr *fid, uint64_t value, int timeout_ms)
{
	struct wfi_cntr *cntr = cntr_of(fid);
	struct wfi_threshold threshold = {cntr, value, 0};
	int rc = -FI_ETIMEDOUT;

	if (cntr->wait.kind == FI_WAIT_NONE)
		return -FI_EINVAL;
	wfi_enter(cntr->wait.domain);
	threshold.errors = cntr->errors_seen;
	if (wfi_block(cntr->wait.domain, is_reached, &threshold, timeout_ms))
		rc = cntr->value >= value ? 0 : -FI_EAVAIL;
	if (rc == -FI_EAVAIL)
		cntr->errors_seen = cntr->errors;
	wfi_leave(cntr->wait.domain);
	return rc;
}

static bool has_changed(void *argument)
{
	struct wfi_cntr *cntr = argument;
	uint64_t before = cntr->seen;

	cntr->seen = cntr->value + cntr->errors;
	return cntr->seen != before;
}

int wfi_cntr_trywait(struct fid *fid)
{
	return wfi_wait_try(&cntr_of(fid)->wait, has_changed, cntr_of(fid));
}

static int control(struct fid *fid, int command, void *argument)
{
	return wfi_wait_control(&cntr_of(fid)->wait, command, argument);
}

static int close_cntr(struct fid *fid)
{
	int rc = wfi_wait_close(&cntr_of(fid)->wait);

	if (rc == 0)
		free(cntr_of(fid));
	return rc;
}

static struct fi_ops fid_ops = WFI_FID_OPS(close_cntr, WFI_ENOSYS, control);
static struct fi_ops_cntr ops = {sizeof ops, read_value, read_errors, add_value,
				 set_value,  wait_for,   add_errors,  set_errors};

int wfi_cntr_open(struct fid_domain *domain, struct fi_cntr_attr *attr, struct fid_cntr **out, void *context)
{
	struct wfi_cntr *cntr;
	int rc;

	if (attr && (attr->events != FI_CNTR_EVENTS_COMP || attr->flags))
		return -FI_EINVAL;
	cntr = calloc(1, sizeof *cntr);
	if (!cntr)
		return -FI_ENOMEM;
	rc = wfi_wait_open(&cntr->wait, WEFT_CONTAINER_OF(domain, struct wfi_domain, fid),
			   attr ? attr->wait_obj : FI_WAIT_NONE);
	if (rc < 0) {
		free(cntr);
		return rc;
	}
	cntr->fid = (struct fid_cntr){{FI_CLASS_CNTR, context, &fid_ops}, &ops};
	*out = &cntr->fid;
	return 0;
}
