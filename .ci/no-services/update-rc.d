#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Registers a new SysV service as disabled; see ../install-packages.
for word; do
	shift
	[ "$word" != defaults ] || word=defaults-disabled
	set -- "$@" "$word"
done
exec /usr/sbin/update-rc.d "$@"
