# SPDX-License-Identifier: Apache-2.0
"""Crosses the default lifetime of a join token with libfaketime, because a day of virtual time takes too long."""
import pytest

from cluster import Cluster, ask
from repair_helpers import fake_clock

pytestmark = pytest.mark.full


def test_a_token_is_valid_for_a_day_by_default(cluster: Cluster) -> None:
    voter, = cluster.create(1, voters=1, security="enrolled")
    cluster.start_all()
    token = ask(voter, "token", "create", "--dir", voter.name)["token"]
    for hours in 23, 25:
        later = fake_clock(f"+{hours}h")
        voter.env.update(later)
        cluster.restart(voter)
        host = cluster.network.host()
        done = host.run("weft", "join", token, "--dir", host.name, env=later, check=False)
        assert done.returncode == 0 if hours < 24 else "token has expired" in done.stderr, done.stderr
