# SPDX-License-Identifier: Apache-2.0
"""Opens the results that each release's perf/run wrote."""
import json
import lzma
from pathlib import Path

import pytest

from builds import HERE, releases_from
from harness import SOURCE


@pytest.mark.parametrize("commit", releases_from("6cf9dbfc"))
def test_results_are_read_and_written_without_loss(commit: str, tmp_path: Path,
                                                   monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(SOURCE / "perf")
    from results import rows

    file, content = tmp_path / "results.json", lzma.decompress((HERE / f"results-{commit}.json.xz").read_bytes())
    file.write_bytes(content)
    rows.save(file, rows.load(file))
    saved = json.loads(file.read_text())["benchmarks"]
    for name, result in json.loads(content)["benchmarks"].items():
        assert result["rows"] and result.items() <= saved[name].items()
