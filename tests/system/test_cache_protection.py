# SPDX-License-Identifier: Apache-2.0
"""A blob that the cluster has accepted outlasts later puts, and hosts that leave."""
from cache_helpers import MIB, PATIENT, cache
from cluster import Cluster, ask, succeed
from repair_helpers import weft

READ_ONLY = """rules:
  - certificates: [h1]
    write: ["config:*", "registry:*", "topic:>", "cache:*", "event:*", "state:*"]
  - certificates: ["*"]
    read: ["config:*", "cache:*"]
"""


def test_a_put_with_copies_is_protected_when_it_returns(cluster: Cluster) -> None:
    origin, away = cluster.up(2, *PATIENT, "--cache-budget", "16M", "--cache-dir=", voters=1)
    cluster.stop(away)
    contents = {}
    for name, options in [*((name, ("--copies", 1)) for name in "abcd"), ("a", ()), ("b", ())]:
        contents[name] = (name if options else name.upper()) * MIB
        cache(origin, "put", "--name", name, *options, input=contents[name])
        cache(origin, "put", input="x" * 16 * MIB, check=False)
        assert cache(origin, "get", name, "--local").stdout == contents[name]


def test_a_host_that_may_only_read_leaves_with_spare_copies(cluster: Cluster) -> None:
    writer, reader = cluster.up(2, *PATIENT, voters=1)
    (cluster.directory / "rules.yaml").write_text(READ_ONLY)
    succeed(writer, "access", "apply", "rules.yaml", "--timeout", "50s")
    for name, copies in zip("abcde", (2, 1, 1, 1, 1)):
        cache(writer, "put", "--name", name, "--copies", copies, "--wait", input=name)
    plain = cache(writer, "put", input="plain").stdout.strip()
    cache(writer, "broadcast", plain, "--pin", "--to", reader.name)
    weft(reader, "leave")
    assert all(ask(writer, "cache", "stat", name)["pinned"] for name in "abcde")
    assert not ask(writer, "cache", "stat", plain)["pinned"]
