# SPDX-License-Identifier: Apache-2.0
"""Runs the distributed tests that ship with PyTorch: `torch_suite.py BACKEND [PATTERN]`. Prints "result TEST OUTCOME".

The tests are those that PyTorch selects for Gloo. Ranks are forked, because importing PyTorch takes longer than a test.
"""
import gc
import importlib
import multiprocessing
import os
import re
import sys
import tempfile
import time
import types
import unittest

RANKS = 3
# PyTorch's test classes derive from a package that it does not install. The distributed tests use none of its methods.
sys.modules["expecttest"] = types.ModuleType("expecttest")
vars(sys.modules["expecttest"]).update(TestCase=type("TestCase", (unittest.TestCase,), {}), ACCEPT=False)
os.environ.update(BACKEND="gloo", WORLD_SIZE=str(RANKS), MASTER_ADDR="127.0.0.1", MASTER_PORT="29500")
suite = importlib.import_module("torch.testing._internal.distributed.distributed_test")
importlib.import_module("torch._dynamo")
SKIPPED = {skip.exit_code for skip in suite.TEST_SKIPS.values()}


class LikeGloo(str):
    """A backend's name that also equals "gloo", so that the tests take their branches for CPU tensors."""
    __hash__ = str.__hash__

    def __eq__(self, other):
        return other in (str(self), "gloo")

    def __ne__(self, other):
        return not self == other


suite.BACKEND = LikeGloo(sys.argv[1])
for backends in suite.DistTestCases.backend_feature.values():
    if "gloo" in backends:
        backends.add(suite.BACKEND)


class Tests(suite.TestDistBackend, suite.DistributedTest._DistTestBase):
    pass


def outcome(name, directory):
    if getattr(getattr(Tests, name), "__unittest_skip__", False):
        return "skipped"
    os.environ["TEMP_DIR"] = directory
    for folder in "barrier", "test_dir":
        os.mkdir(f"{directory}/{folder}")
    store, pipes = f"{directory}/store", [multiprocessing.Pipe() for _ in range(RANKS)]
    ranks = [multiprocessing.get_context("fork").Process(target=Tests._run, args=(rank, name, store, end))
             for rank, (end, _) in enumerate(pipes)]
    for rank in ranks:
        rank.start()
    deadline = time.monotonic() + 120
    while None in (codes := {rank.exitcode for rank in ranks}) and codes <= {None, 0} and time.monotonic() < deadline:
        time.sleep(0.02)
    for rank in ranks:
        rank.kill()
        rank.join()
    return "passed" if codes == {0} else "skipped" if codes & SKIPPED else "failed"


gc.freeze()  # or each rank would copy the pages of all objects
for test in dir(Tests):
    if test.startswith("test_") and re.search("".join(sys.argv[2:]), test):
        with tempfile.TemporaryDirectory() as scratch:
            print("result", test, outcome(test, scratch), flush=True)
