# SPDX-License-Identifier: Apache-2.0
"""The checkers of the fault-injection suite accept good histories, and find what is wrong with bad ones."""
import pytest

from faults.checkers import Delivery, Op, Tenure, counted, delivered_or_reported, exclusive, linearizable, nothing_lost

WRITES = [Op("write", 1, 0, 1, revision=10), Op("write", 2, 2, 5, revision=20)]


def read(value, start, revision):
    return Op("read", value, start, start + 0.5, revision=revision)


@pytest.mark.parametrize("more, violation", [
    ([read(0, 0, 0), read(1, 3, 10), read(2, 4, 20), Op("cas", 3, 6, 7, revision=30, expected=20)], None),
    ([Op("write", 3, 0, 1, "unknown"), read(2, 6, 20), read(3, 7, 30)], None),
    ([read(1, 6, 10)], "is older"),
    ([read(0, 6, 0)], "is older"),
    ([read(2, 3, 20), read(1, 4, 10)], "is older"),
    ([Op("write", 3, 6, 7, revision=15)], "is older"),
    ([read(2, 1, 20)], "nobody had written"),
    ([Op("cas", 3, 6, 7, "failed"), read(3, 8, 30)], "nobody had written"),
    ([read(1, 6, 30)], "applied again"),
    ([Op("write", 3, 2, 5, revision=20)], "share a revision"),
    ([Op("cas", 3, 2, 7, revision=30, expected=10)], "overwrote"),
    ([Op("cas", 3, 2, 3, "unknown", expected=10), read(3, 8, 30)], "overwrote"),
])
def test_linearizable(more, violation):
    found = "".join(linearizable(WRITES + more))
    assert violation in found if violation else not found


def test_exclusive():
    first = Tenure("a", 0, 5, 7)
    assert not list(exclusive([Tenure("b", 6, 9, 8), first]))
    assert "two holders for 1.000 s" in next(exclusive([first, Tenure("b", 4, 9, 8)]))
    assert "two holders" in next(exclusive([first, Tenure("b", 2, 2)]))
    assert "token" in next(exclusive([first, Tenure("b", 6, 9, 7)]))


def test_nothing_lost_and_counted():
    history = [Op("add", 1, 0, 1), Op("add", 2, 0, 1, "unknown"), Op("add", 3, 0, 1, "failed")]
    results = {1}, {1, 2}, {2}, {1, 3}, {1, 4}
    assert [any(nothing_lost(history, found)) for found in results] == [False, False, True, True, True]
    assert [any(counted(history, total)) for total in range(4)] == [True, False, False, True]


ONE, TWO, THREE = (Delivery(number, str(number)) for number in (1, 2, 3))


@pytest.mark.parametrize("deliveries, is_owed_all, violation", [
    ([ONE, Delivery(2), TWO, THREE], True, None),
    ([Delivery(1, missed=2), THREE], False, None),
    ([ONE, Delivery(2)], False, None),
    ([ONE, Delivery(2)], True, "only 1 of 3"),
    ([Delivery(1, missed=2), THREE], True, "only 1 of 3"),
    ([], False, "0 of 3"),
    ([ONE, Delivery(2), TWO], False, "2 of 3"),
    ([ONE, Delivery(2, missed=3)], False, "4 of 3"),
    ([ONE, THREE], False, "instead of message 2"),
    ([ONE, TWO, TWO, THREE], False, "instead of message 3"),
    ([ONE, Delivery(2, "3"), THREE], False, "wrong data"),
])
def test_delivered_or_reported(deliveries, is_owed_all, violation):
    found = "".join(delivered_or_reported(deliveries, 3, is_owed_all))
    assert violation in found if violation else not found
