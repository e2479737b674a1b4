#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Starts no SysV service; see ../install-packages.
exit 0
