# SPDX-License-Identifier: Apache-2.0
"""Counts and simulations, whose results do not depend on the machine's load."""
