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
MPI_THROUGHPUT = "udp", "1 MiB MPI throughput"
# The README's rows by their table and title: a label, and how weft and the peer wait for work.
README_ROWS = {
    ("open loop", "p50 at 10,000/s (polling)"): ("64 B request at 10,000/s, p50", "both poll"),
    ("open loop", "p50 at 100/s"): ("64 B request at 100/s, p50", "both block"),
    ("udp", "1 MiB throughput"): ("1 MiB throughput", "only weft polls"),
    ("udp", "cache fetch throughput"): ("cache fetch throughput", "only weft polls"),
    ("topics", "16 KiB topic rate to 8 hosts, on links of 100 Mb/s"):
        ("fan-out of a topic to 8 hosts, on links of 100 Mb/s", "only weft polls"),
    MPI_THROUGHPUT: ("1 MiB MPI throughput", "both poll"),
    ("mpi two-hosts", "LAMMPS melt (encrypted components)"): ("a whole LAMMPS run", "both poll"),
    ("host latency", "64 B round trip, p50"): ("one host: 64 B round trip, p50", "both poll"),
    ("host rates", "64 B message rate, unbatched"): ("one host: 64 B message rate, unbatched", "both poll"),
    ("locks", "lock and unlock"): ("one host, three members: lock and unlock", "only weft polls"),
}
# The README has each of these sentences while weft is behind in its row.
README_LOSSES = {
    ("open loop", "server CPU at 1,000/s"):
        "At 1,000 requests a second, a weft server polls, and takes {} times the CPU time of a blocking TLS server.",
    MPI_THROUGHPUT: "Open MPI's TCP carries large messages {} times as fast.",
    ("mpi two-hosts", "16 KiB round trip (encrypted components)"):
        "An MPI round trip of 16 KiB takes {} times as long as over unencrypted TCP.",
    ("pytorch", "25 MiB allreduce (two hosts, encrypted)"):
        "PyTorch's allreduce of 25 MiB takes {} times as long as with Gloo, which does not encrypt.",
    ("erlang", "`send` of 1 MiB (against TCP)"):
        "An Erlang message of 1 MiB takes {} times the CPU time that it takes over unencrypted TCP.",
    ("jobs", "memory per rank"): "A rank of a native job needs {} times the memory of one under Open MPI.",
}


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
        """A list item for each machine, which has the dates and commits of its benchmarks."""
        machines: dict[str, dict[str, list[str]]] = {}
        for name in names:
            result = self.results[name]
            build = f"on {result.date} with a {result.build_type} build of commit `{result.commit}`"
            machines.setdefault(result.machine, {}).setdefault(build, []).append(f"`{name}`")
        lines = []
        for machine, builds in machines.items():
            runs = "; ".join(f"{', '.join(members)} {build}" for build, members in builds.items())
            lines.append(f"- On {machine}, these benchmarks ran: {runs}.")
        return "\n".join(lines)

    def find(self, key: tuple[str, str]) -> list[Row]:
        return [row for row in self.rows if (row.table, row.title) == key]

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

    def cpu_note(self) -> str:
        """What the CPU that measured the MPI throughput means for that row."""
        names = self.benchmarks_of(self.find(MPI_THROUGHPUT))
        if not names:
            return ""
        lacks_vaes = "no VAES" in self.results[names[0]].machine
        return ("Throughput between hosts depends on the CPU, because weft encrypts in software, and on TCP's "
                "congestion control. "
                + ("The MPI throughput is from a CPU without VAES instructions, on which encryption is slower."
                   if lacks_vaes else f"On other machines [Open MPI can be well ahead]({PAGE}#mpi-between-hosts)."))

    def readme(self) -> str:
        chosen = [(row, *text) for key, text in README_ROWS.items() for row in self.find(key)]
        machines = sorted({self.results[name].machine for name in self.benchmarks_of([row for row, *_ in chosen])})
        losses = [f"- {sentence.format(f'{max(row.ratio, 1 / row.ratio):.1f}')}"
                  for key, sentence in README_LOSSES.items() for row in self.find(key) if row.is_behind and row.ratio]
        has_failures = any(result.errors for result in self.results.values())
        compared = sum(bool(row.peer) and not row.is_baseline for row in self.rows)
        paragraphs = [
            tables.by_row([replace(row, label=f"{label} ({mode})", variant="") for row, label, mode in chosen]),
            f"The rows were measured on {', or on '.join(machines)}.\n{self.cpu_note()}".strip(),
            f"weft is behind in {sum(row.is_behind for row in self.rows)} of the manual's {compared} comparisons, "
            f"which [the performance page]({PAGE}#where-weft-is-behind) lists."
            + " These are among them:" * bool(losses),
            "\n".join(losses),
            "Some benchmarks failed, so these results are incomplete." * has_failures]
        return "\n\n".join(filter(None, paragraphs))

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
            return self.behind(page) if name == "behind" else self.readme()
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
        for table, title in README_ROWS | README_LOSSES:
            if not self.find((table, title)):
                yield f"README.md:1: the row '{title}' has no result"
