# SPDX-License-Identifier: Apache-2.0
"""Outages on a rack. Times are virtual, so they do not depend on the machine's load. With -s it prints them."""
import json
import os
import random
import time

import pytest

from applications import Application, Load, await_operations, latencies_us
from cluster import all_alive, await_states
from harness import SOURCE, compile_c
from rack import RACK_SIZE, seconds_until_serving
from scale_helpers import COUNT_HANDSHAKES, await_no_handshakes
from seeds import SEED
from virtual_time import starved

pytestmark = pytest.mark.virtual

POWER_CUTS, ABSENCES = (int(os.environ.get(name, 1)) for name in ("POWER_CUTS", "ABSENCES"))


class Service(Application):
    """Six of the hosts serve one name, and six call it. With fewer than twelve hosts, some do both."""
    name = "render"

    def start(self, directory):
        program, hosts = directory / "render", random.Random(SEED).sample(self.hosts, min(12, len(self.hosts)))
        compile_c(SOURCE / "apps/examples/applications/render.c", program, "-O2")
        for server in [self.spawn(host, program, "serve", 1) for host in hosts[:6]]:
            server.expect("ready")
        self.users = [self.spawn(host, program, "call", self.load.pause_ms, self.load.timeout_ms)
                      for host in hosts[-6:]]
        await_operations(self.users, 1)

    def tokens(self):
        """An instance that has lost its name gets a new token."""
        instances = json.loads(self.hosts[0].run("weft", "registry", "ls", "render", "--json").stdout)
        return sorted(each["token"] for each in instances)


def losses_without(rack, victims):
    healthy = [host for host in rack.hosts if host not in victims]
    service = Service(healthy, Load(700, timeout_ms=3000))
    service.start(rack.directory)
    tokens = service.tokens()
    holders = {host.name: host.start("weft", "lock", host.name, "--", "sh", "-c", "echo held; exec sleep infinity")
               for host in healthy}
    for holder in holders.values():
        holder.expect("held")
    time.sleep(1)
    with rack.cut_off(victims):
        calls = sum(len(latencies_us(user)) for user in service.users)
        took = seconds_until_serving(healthy)
        time.sleep(6)
        assert len(tokens) == 6 and service.tokens() == tokens
        calls = sum(len(latencies_us(user)) for user in service.users) - calls
    lost = {name: holder.stderr for name, holder in holders.items() if holder.popen.poll() is not None}
    print(f"\nwithout {len(victims)} hosts, the others serve after {took:.1f} s, and {len(lost)} lose their locks")
    assert calls >= 6 * len(service.users)
    return [*lost.items(), *service.finish()]


def test_healthy_hosts_lose_nothing_when_the_mirrors_parents_fail(rack):
    rack.up(RACK_SIZE)
    assert not losses_without(rack, rack.with_role("learner", "client")[:12])


def test_healthy_hosts_lose_nothing_when_a_third_fails_with_the_leader(rack):
    rack.up(RACK_SIZE)
    voters = rack.with_role("voter")
    others = random.Random(SEED).sample([host for host in rack.hosts if host not in voters], RACK_SIZE // 3 - 1)
    assert not losses_without(rack, [rack.leader(), *others])


def test_all_serve_again_after_a_power_cut_and_after_a_minute_without_voters(rack):
    """Each outage has its own seed, for its length and for the order in which the hosts start."""
    hosts = rack.up(RACK_SIZE)
    for seed in range(SEED, SEED + POWER_CUTS):
        draw = random.Random(seed)
        for host in hosts:
            host.member.popen.kill()
        time.sleep(draw.uniform(1, 20))
        began = time.monotonic()
        for host in draw.sample(hosts, len(hosts)):
            rack.start(host)
        seconds_until_serving(hosts)
        print(f"\nseed {seed}: after a power cut, all serve in {time.monotonic() - began:.1f} s", flush=True)
    for seed in range(SEED, SEED + ABSENCES):
        with rack.cut_off(rack.with_role("voter")):
            time.sleep(random.Random(seed).uniform(60, 65))
        print(f"\nseed {seed}: after the voters' return, all serve in {seconds_until_serving(hosts):.1f} s", flush=True)
    assert rack.running() == hosts


def test_the_rack_settles_after_a_minute_without_enough_cpu_time(rack):
    hosts = rack.up(RACK_SIZE, *COUNT_HANDSHAKES)
    with starved(hosts, 0.002):
        time.sleep(60)
    print(f"\nafter starvation, all serve in {seconds_until_serving(hosts):.1f} s")
    await_states(hosts[::10], all_alive(hosts))
    await_no_handshakes(hosts, 5)
