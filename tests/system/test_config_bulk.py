# SPDX-License-Identifier: Apache-2.0
"""Namespaces with their sizes, imports beyond one transaction, and commands that wait for their member."""
import json

import pytest

WAIT = ("--timeout", "60s")
SCHEMA = """required: [zone]
properties:
  zone: {type: string}
  hosts:
    additionalProperties:
      required: [a, z]
      properties: {a: {type: integer}, m: {type: integer}, z: {type: integer}}
"""


@pytest.fixture
def config(host):
    host.weftd("--founders", 1)
    return lambda *arguments, **options: host.run("weft", "config", *arguments, *WAIT, **options)


def lines(done):
    return [json.loads(line) for line in done.stdout.splitlines()]


def body(export):
    return export.stdout.split("\n", 1)[1]


def test_namespaces_are_listed_with_what_they_take_of_the_quota(config):
    assert config("namespaces").stdout == ""
    config("import", "-n", "a", "-", input="".join(f"k{number}: {number}\n" for number in range(600)))
    config("set", "-n", "a-b", "key", "x" * 5000)
    config("set", "-n", "gone", "key", "1")
    config("delete", "-n", "gone", "key")
    for namespace in "a-b", "bare":
        config("schema", "-n", namespace, "-", input="properties: {key: {type: string}}")
    listed = lines(config("namespaces", "--json"))
    assert [(row["namespace"], row["paths"], row["schema"]) for row in listed] == [
        ("a", 600, False), ("a-b", 1, True), ("bare", 0, True)]
    assert sum(row["used_bytes"] for row in listed) == lines(config("limits", "--json"))[0]["used_bytes"]
    assert config("namespaces").stdout.splitlines()[1].split() == ["a", "600", str(listed[0]["used_bytes"]), "no"]


@pytest.mark.parametrize("count, size", [(20000, 1), pytest.param(10, 1000000, marks=pytest.mark.full)])
def test_a_large_export_is_imported_in_batches(config, count, size):
    text = "".join(f"k{number:05}: {'x' * size}\n" for number in range(count))
    refused = config("import", "-", input=text, check=False)
    assert refused.returncode == 1 and "--batch" in refused.stderr
    assert lines(config("import", "-", "--batch", "--dry-run", "--json", input=text))[0]["changes"] == count
    assert config("namespaces").stdout == ""
    config("import", "-", "--batch", input=text)
    exported = config("export")
    assert body(exported) == text
    assert lines(config("import", "-n", "copy", "-", "--batch", "--json", input=exported.stdout))[0]["changes"] == count
    assert body(config("export", "-n", "copy")) == text


def test_each_batch_has_the_keys_that_the_schema_requires(config, scratch):
    (scratch / "schema").write_text(SCHEMA)
    text = "hosts:\n" + "".join(f"  h{number:04}:\n    a: 1\n    m: 2\n    z: 3\n" for number in range(6000))
    config("import", "-", "--batch", "--schema", "schema", input=text + "zone: west\n")
    assert body(config("export")) == text + "zone: west\n"
    config("import", "-", "--batch", "--prune", "--force", input="zone: east\n")
    assert body(config("export")) == "zone: east\n"


@pytest.mark.full
def test_an_import_that_stops_says_how_far_it_got(config):
    config("limits", "--quota", "2M")
    text = "".join(f"k{number}: {'x' * 400000}\n" for number in range(8))
    assert "stopped after 5 of 8 changes" in config("import", "-", "--batch", input=text, check=False).stderr
    config("limits", "--quota", "4M")
    assert lines(config("import", "-", "--batch", "--json", input=text))[0]["changes"] == 3


def test_a_file_beyond_the_limit_is_refused_before_its_end_is_parsed(config, scratch):
    text = "".join(f"k{number}: 1\n" for number in range(70000)) + "@ not YAML"
    assert "too many for one transaction" in config("import", "-", input=text, check=False).stderr
    config("limits", "--quota", "1M")
    assert "exceeds the quota" in config("import", "-", "--batch", input=text, check=False).stderr
    with (scratch / "huge").open("w") as huge:
        huge.truncate(2 << 30)
    assert "limit of 1 GiB" in config("import", "huge", check=False).stderr


def test_a_command_waits_for_its_member_up_to_its_timeout(host):
    member = host.weftd("--founders", 1, "--data-dir", "data")
    host.run("weft", "config", "set", "key", "1", *WAIT)
    member.stop()
    commands = [host.start("weft", *words, *WAIT) for words in
                (("config", "get", "key"), ("config", "set", "other", "2"), ("registry", "ls"), ("backup", "file"))]
    failed = host.run("weft", "config", "get", "key", "--timeout", "300ms", check=False)
    assert failed.returncode == 5 and "no member" in failed.stderr
    host.weftd("--data-dir", "data")
    assert [command.wait() for command in commands] == [0, 0, 0, 0]
    assert commands[0].stdout == "1\n"
