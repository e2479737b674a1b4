# SPDX-License-Identifier: Apache-2.0
"""Runs random_operator.py. WEFT_TEST_SEED chooses other steps, and -s prints them."""
import random

import pytest

from cluster import Cluster
from rack import RACK_SIZE, Rack
from random_operator import SEED, STEPS, Operator

pytestmark = pytest.mark.ci


def test_a_few_steps_lose_nothing(cluster: Cluster) -> None:
    Operator(cluster, SEED).run(["lose_majority", *random.Random(SEED).sample(STEPS[:-1], 2)])


@pytest.mark.full
@pytest.mark.parametrize("seed", [SEED, SEED + 1])
def test_all_steps_lose_nothing(cluster: Cluster, seed: int) -> None:
    Operator(cluster, seed).run(list(STEPS))


@pytest.mark.virtual
def test_all_steps_lose_nothing_on_a_rack(rack: Rack) -> None:
    Operator(rack, SEED, size=RACK_SIZE).run(list(STEPS))
