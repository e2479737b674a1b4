# SPDX-License-Identifier: Apache-2.0
"""Recorders and replays for the tests."""


def record(host, *options, pattern="t.>", directory="log", env=None):
    recorder = host.start("weft", "topics", "record", pattern, "--dir", directory, *options, env=env)
    recorder.expect(" as recorder ")
    recorder.id = recorder.stdout.split()[-1]
    return recorder


def store(host, topic, text, subscribers=1):
    host.run("weft", "pub", "--wait", subscribers, topic, input=text)


def replay(host, count, *options, pattern="t.>"):
    return host.run("weft", "sub", "--count", count, *options, pattern).stdout


def join(host, *options, directory=None, env=None):
    """A recorder of the recording `orders`."""
    return record(host, "--name", "orders", *options, directory=directory or f"{host.name}-log", env=env)


def drain(host, *options, pattern="t.>"):
    """All that the log has, which must come without a report."""
    done = host.run("weft", "sub", "--until-caught-up", *options, pattern)
    assert done.stderr == ""
    return done.stdout


def reopen_upgrade(hosts):
    """Makes a new cluster like one whose upgrade from version 0.3.0 is not finished."""
    hosts[0].run("weft", "config", "set", "-n", "weft", "upgrade/format", 3)
