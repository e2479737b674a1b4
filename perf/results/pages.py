# SPDX-License-Identifier: Apache-2.0
"""Generates the marked blocks of the manual and the README from the results.

A block starts with `<!-- perf/publish: NAME -->` and ends with `<!-- end -->`. NAME is one of these:

    TABLE | COLUMN...          the rows of that table, with further columns for details or systems
    TABLE | variants           the same, with a column for each variant
    TABLE | plot | FILE | TEXT a plot of that table in docs/pictures
    origin, peers, behind, readme
"""
import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from catalog import BENCHMARKS

from . import plots, tables
from .rows import WEFT, Results, Row

PAGE = Path("docs/reference/performance.md")
BLOCK = re.compile(r"^(<!-- perf/publish: ([^\n]+) -->\n).*?(<!-- end -->)", re.DOTALL | re.MULTILINE)
UNMEASURED = "This has not been measured."
# The README's rows: the table, the row's title there, and where it was measured.
README_ROWS = [
    ("udp", "64 B request and reply", "between hosts"),
    ("udp", "1 MiB throughput", "between hosts"),
    ("udp", "cache fetch throughput", "between hosts"),
    ("topics", "64 B topic rate to 3 hosts", "between hosts"),
    ("udp", "8 B MPI round trip", "between hosts"),
    ("udp", "1 MiB MPI throughput", "between hosts"),
    ("host latency", "64 B round trip, p50", "pinned"),
    ("host rates", "64 B message rate, unbatched", "pinned"),
    ("host throughput", "1 MiB throughput (copied)", "pinned"),
    ("locks", "lock and unlock", "three members"),
]


class Pages:
    def __init__(self, results: Results, root: Path) -> None:
        self.results, self.root = results, root
        self.rows = [row for result in results.values() for row in result.rows]
        self.plots: dict[Path, str] = {}  # the script of each picture that fill has met
        paths = [root / PAGE, root / "README.md", *sorted((root / "docs").rglob("*.md"))]
        self.texts = {path: text for path in paths if BLOCK.search(text := path.read_text())}
        self.sections: dict[str, tuple[Path, str]] = {}  # the page and heading of each block
        for path, text in self.texts.items():
            for block in BLOCK.finditer(text):
                heading = re.findall(r"^#+ (.*)", text[:block.start()], re.MULTILINE)[-1]
                self.sections.setdefault(block[2].split(" | ")[0], (path, heading))

    def link(self, table: str, page: Path) -> str:
        path, heading = self.sections.get(table, (page, table))
        anchor = re.sub(r"[^\w-]", "", heading.lower().replace(" ", "-"))
        if path != self.root / PAGE:
            heading = self.texts[path].splitlines()[0].lstrip("# ")
        return f"[{heading}]({os.path.relpath(path, page.parent) * (path != page)}#{anchor})"

    def benchmarks_of(self, rows: list[Row]) -> list[str]:
        return [name for name, result in self.results.items() if any(row in result.rows for row in rows)]

    def origin(self, names: Iterable[str]) -> str:
        """One sentence, and one more for the benchmarks of each other commit or machine."""
        groups: dict[tuple[str, str], list[str]] = {}
        for name in names:
            result = self.results[name]
            build = f"on {result.date} with a {result.build_type} build of commit `{result.commit}`"
            groups.setdefault((build, result.machine), []).append(f"`{name}`")
        text = first_machine = ""
        for (build, machine), members in sorted(groups.items(), key=lambda group: -len(group[1])):
            subject = f" The results of {', '.join(members)}" if text else "The results"
            text += f"{subject} were measured {build}" + f", on {machine}" * (machine != first_machine) + "."
            first_machine = first_machine or machine
        return text

    def behind(self, page: Path) -> str:
        sections: dict[str, list[str]] = {}
        for table in self.sections:
            for label in dict.fromkeys(row.label for row in self.rows if row.table == table and row.is_behind):
                rows = [row for row in self.rows if (row.table, row.label) == (table, label)]
                variants = [row.variant or "default" for row in rows if row.is_behind]
                which = "all variants" if len(variants) == len(rows) > 3 else ", ".join(variants)
                text = f"{label} ({which})" if any(row.variant for row in rows) else label
                sections.setdefault(self.link(table, page), []).append(text)
        lines = [f"- {link}: {'; '.join(labels)}." for link, labels in sections.items()]
        lines += [f"- These parts of `{name}` failed, so its results are incomplete: {', '.join(result.errors)}."
                  for name, result in self.results.items() if result.errors]
        return "\n".join(lines) or "No peer was ahead."

    def readme(self, page: Path) -> str:
        chosen = [(row, where) for table, title, where in README_ROWS for row in self.rows
                  if (row.table, row.title) == (table, title)]
        losses = sorted((row for row in self.rows if row.is_behind),
                        key=lambda row: -max(row.ratio or 1, 1 / (row.ratio or 1)))
        worst: dict[str, Row] = {}
        for loss in losses:
            worst.setdefault(self.link(loss.table, page), loss)
        largest = [f"{section} ({row.label}, against {row.peer})" for section, row in worst.items()][:3]
        has_failures = any(result.errors for result in self.results.values())
        compared = sum(bool(row.peer) and not row.is_baseline for row in self.rows)
        return "\n\n".join([
            self.origin(self.benchmarks_of([row for row, _ in chosen])),
            tables.by_row([replace(row, label=f"{where}: {row.label}") for row, where in chosen]),
            f"weft is behind in {len(losses)} of the manual's {compared} comparisons.\n"
            + "Some benchmarks failed, so these results are incomplete.\n" * has_failures
            + f"The largest differences are in {'; '.join(largest)}.\n" * bool(largest)
            + f"The performance page has [the full list]({PAGE}#where-weft-is-behind)."])

    def caption(self, rows: list[Row]) -> str:
        counts = sorted({len(row.counted(name)) for row in rows for name in (WEFT, row.peer) if name})
        span = f"{counts[0]} to " * (len(counts) > 1) + f"{counts[-1]} sample" + "s" * (counts[-1] > 1)
        distances = " or ".join(sorted({row.distance for row in rows} - {""}))
        commands = " and ".join(f"`perf/run {name}`" for name in self.benchmarks_of(rows))
        return f"*{commands}, {span}" + f", {distances} cores" * bool(distances) + ".*"

    def block(self, page: Path, name: str, *options: str) -> str:
        if name == "origin":
            return self.origin(self.results)
        if name == "peers":
            packages = {package for result in self.results.values() for package in result.peers.split(", ")}
            return f"The peers' Debian packages are {', '.join(sorted(packages))}."
        if name in ("behind", "readme"):
            return self.behind(page) if name == "behind" else self.readme(page)
        if not (rows := [row for row in self.rows if row.table == name]):
            return UNMEASURED
        if options[:1] == ("plot",):
            picture = self.root / "docs/pictures" / options[1]
            self.plots[picture] = plots.script(rows, options[2])
            return f"![{options[2]}]({os.path.relpath(picture, page.parent)})"
        table = tables.by_variant(rows) if options == ("variants",) else tables.by_row(rows, options)
        return f"{table}\n\n{self.caption(rows)}"

    def fill(self, page: Path, block: re.Match[str]) -> str:
        return f"{block[1]}\n{self.block(page, *block[2].split(' | '))}\n\n{block[3]}"

    def write(self) -> None:
        for page, text in self.texts.items():
            page.write_text(BLOCK.sub(lambda block: self.fill(page, block), text))
        for picture, script in self.plots.items():
            if not plots.is_current(picture, script):
                plots.draw(picture, script)

    def differences(self, pages: Iterable[Path]) -> Iterator[str]:
        """What in these pages and their pictures differs from the results, as "file:line: what"."""
        advice = "differs from the result file; run perf/publish --render"
        for page in pages:
            for block in BLOCK.finditer(text := page.read_text()):
                if block[0] != self.fill(page.resolve(), block):
                    yield f"{page}:{len(text[:block.start()].splitlines()) + 1}: the block '{block[2]}' {advice}"
        for picture, script in self.plots.items():
            if not plots.is_current(picture, script):
                yield f"{picture}:1: the plot {advice}"
        for table in sorted({row.table for row in self.rows} - self.sections.keys()):
            yield f"{PAGE}:1: no page shows the table '{table}'"
        if self.results.keys() >= BENCHMARKS.keys():  # a new benchmark may still await its first run
            yield from self.gaps()

    def gaps(self) -> Iterator[str]:
        for page, text in self.texts.items():
            if UNMEASURED in text:
                yield f"{page}:1: a block has no results"
        for table, title, _ in README_ROWS:
            if not any((row.table, row.title) == (table, title) for row in self.rows):
                yield f"README.md:1: the row '{title}' has no result"
