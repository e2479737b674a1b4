# SPDX-License-Identifier: Apache-2.0
"""How chunks travel between hosts: with how many copies, over which workers, and through which members."""
import pytest

from cache_helpers import MIB, PATIENT, assert_gets, cache, counter, limit, put, random_file
from cluster import NEEDS_DPDK, ask
from harness import eventually

pytestmark = pytest.mark.full


def transport_bytes(host, kind):
    return sum(series["value"] for series in ask(host, "stats", f"weft_worker_{kind}_bytes_total")["series"])


@pytest.mark.parametrize("driver", ["udp", pytest.param("dpdk", marks=NEEDS_DPDK)])
@pytest.mark.parametrize("security", ["none", "key"])
def test_chunks_are_sent_from_the_blob_and_land_in_the_blob(cluster, scratch, driver, security):
    hosts = cluster.up(2, *PATIENT, voters=1, mode="listen", driver=driver, security=security)
    for source, target in hosts, hosts[::-1]:
        path = random_file(scratch, 16 * MIB)
        assert_gets(target, put(source, path), path)
    # Metrics are sampled. h2 has sent after receiving, so its sample covers both.
    for host in hosts:
        eventually(lambda: transport_bytes(host, "lent") >= 16 * MIB)
        assert transport_bytes(host, "copied") < 8 * MIB  # only packets that overtake a chunk's start get a second copy
        assert counter(host, "transfer_copied_bytes") == 16 * MIB


@pytest.mark.parametrize("counts", [(2, 2), (1, 2), (2, 1)])
def test_chunks_are_striped_over_the_data_workers(cluster, scratch, counts):
    source, target = cluster.up(2, *PATIENT, voters=1, host_options={
        name: ("--data-workers", count) for name, count in zip(("h1", "h2"), counts)})
    path = random_file(scratch, 10 * MIB)  # the first eight chunks alternate, whichever worker is faster
    assert_gets(target, put(source, path), path)
    eventually(lambda: counter(source, "served_bytes") == 10 * MIB)
    for host, count, direction in zip((source, target), counts, ("sent", "received")):
        shares = [counter(host, f"data{index}_{direction}_bytes") for index in range(count)]
        assert sum(shares) == 10 * MIB
        assert count == 1 or all(0.35 <= share / sum(shares) <= 0.65 for share in shares), shares


def start_gets(origin, hosts, blob):
    """In order, and behind a slow link, so that they overlap."""
    limit(origin, "8mbit")
    readers = []
    for host in hosts:
        readers.append(host.start("weft", "cache", "get", blob, "-o", f"{host.name}-copy"))
        eventually(lambda: counter(host, "reserved_bytes"))
    origin.run("tc", "qdisc", "del", "dev", "eth0", "root")
    return readers


def test_eight_gets_at_once_share_their_chunks(cluster, scratch):
    origin, *others = cluster.up(9, *PATIENT, voters=1)
    path = random_file(scratch, 32 * MIB)
    readers = start_gets(origin, others, put(origin, path))
    assert [reader.wait() for reader in readers] == [0] * 8
    assert all((scratch / f"{host.name}-copy").read_bytes() == path.read_bytes() for host in others)
    served = [counter(host, "served_bytes") for host in cluster.hosts]
    assert max(served) <= 1.2 * 32 * MIB, served


def test_gets_share_their_chunks_after_a_pause(cluster, scratch):
    origin, first, second = cluster.up(3, *PATIENT, voters=1)
    blob = put(origin, random_file(scratch, 32 * MIB))
    limit(origin, "8mbit")
    reader = first.start("weft", "cache", "get", blob, "-o", "first")
    eventually(lambda: counter(first, "reserved_bytes"))
    origin.run("sh", "-c", f"kill -STOP {origin.member.pid}; sleep 1.5; kill -CONT {origin.member.pid}")
    assert [each.wait() for each in (reader, *start_gets(origin, [second], blob))] == [0, 0]
    assert counter(origin, "served_bytes") <= 1.2 * 32 * MIB


def test_a_large_broadcast_to_few_hosts_follows_a_chain(cluster, scratch):
    origin, *others = cluster.up(5, *PATIENT, voters=1)
    path = random_file(scratch, 16 * MIB)
    blob = put(origin, path)
    cache(origin, "broadcast", blob)
    for host in others:
        assert_gets(host, blob, path, "--local")
    # In a chain all but the last serve, and the origin serves little more than one copy.
    eventually(lambda: sum(counter(host, "served_bytes") for host in cluster.hosts) >= 4 * 16 * MIB)
    assert 0 in [counter(host, "served_bytes") for host in others]
    assert counter(origin, "served_bytes") < 2 * 16 * MIB


def test_a_get_goes_on_when_the_host_before_it_gives_up(cluster, scratch):
    origin, first, second = cluster.up(3, *PATIENT, voters=1)
    path = random_file(scratch, 64 * MIB)
    blob = put(origin, path)
    limit(origin, "8mbit")
    leaving = first.start("weft", "cache", "get", blob, "-o", "first")
    eventually(lambda: counter(first, "fetched_bytes"))
    reader = second.start("weft", "cache", "get", blob, "-o", "second")
    eventually(lambda: counter(first, "served_bytes"))
    leaving.kill()
    origin.run("tc", "qdisc", "del", "dev", "eth0", "root")
    assert reader.wait() == 0, reader.stderr
    assert (scratch / "second").read_bytes() == path.read_bytes()


def test_hosts_without_a_direct_link_exchange_blobs_through_a_relay(cluster, network, scratch):
    _, source, target = cluster.up(3, *PATIENT, "--topology", "static:h1+h2,h1+h3", voters=1)
    network.block((source, target))
    sizes = 5 * MIB + 7, 0, 2 * MIB
    for size in sizes[:2]:
        path = random_file(scratch, size)
        assert_gets(target, put(source, path), path)
    path = random_file(scratch, sizes[2])
    blob = put(source, path)
    cache(source, "broadcast", blob, "--to", "h3")
    assert_gets(target, blob, path, "--local")
    assert [counter(host, "relayed_bytes") for host in cluster.hosts] == [0, sum(sizes), sum(sizes)]

    network.block()

    def is_direct_again():
        cache(target, "get", put(source, random_file(scratch, 1000)), "-o", "copy")
        return counter(target, "data0_received_bytes")
    eventually(is_direct_again)


def test_opposite_relayed_broadcasts_outlast_the_limit_on_unanswered_pushes(cluster, network, scratch):
    _, source, target = cluster.up(3, *PATIENT, "--topology", "static:h1+h2,h1+h3", voters=1)
    network.block((source, target))
    path = random_file(scratch, 1000)
    assert_gets(target, put(source, path), path)  # both now use the relay
    path = random_file(scratch, 26 * MIB)
    blob = put(source, path)
    opposite = put(target, random_file(scratch, 26 * MIB + 1))
    for host in source, target:
        limit(host, "8mbit")  # at least 27 s, in which chunks fill the windows that the reports need
    other = target.start("weft", "cache", "broadcast", opposite, "--to", "h2")
    cache(source, "broadcast", blob, "--to", "h3", timeout=240)
    assert other.wait() == 0, other.stderr
    assert_gets(target, blob, path, "--local")
