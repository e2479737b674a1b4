# SPDX-License-Identifier: Apache-2.0
"""For tests under `tests/system/run --virtual`."""
import contextlib
import ctypes

_process = ctypes.CDLL(None)
IS_VIRTUAL = hasattr(_process, "virtual_time_set_cores")


@contextlib.contextmanager
def starved(hosts, cores):
    """Meanwhile, all processes of a host together get only this fraction of a core."""
    def set_cores(value):
        for host in hosts:
            _process.virtual_time_set_cores(host.pid, ctypes.c_double(value))
    set_cores(cores)
    try:
        yield
    finally:
        set_cores(0)
