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
