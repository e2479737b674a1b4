# SPDX-License-Identifier: Apache-2.0
"""Usage: doxygen_comments.py DIRECTORY HEADER...

Copies public headers into DIRECTORY with their plain comments marked up for Doxygen, so that the headers need no
markup. The first comment describes the header. Any other describes the code before it on its line, or else the
declarations that follow it, up to an empty line or the next comment. DIRECTORY/groups.dox arranges the headers as
weft(7) lists them.
"""
import re
import sys
from pathlib import Path

COMMENT = r"/\*(?:(?!\*/).)*\*/"
# A macro with its continuation lines, or anything else from the first column up to a semicolon or a function's body.
DECLARATION = r"#(?:[^\n]*\\\n)*[^\n]*|\w[^;{]*(?:;|\{[^\n]*\};|\{.*?\n\}[^\n]*)[^\n]*"


def markup(comment: str) -> str:
    """Returns a comment's text with Doxygen's special characters escaped, and its indented lines as they stand."""
    text = re.sub(r"\n[ \t]*(\* ?)?", "\n", comment[2:-2]).strip()
    parts = re.split(r"((?:^  .*\n?)+)", text, flags=re.M)
    for index, part in enumerate(parts):
        if index % 2:
            parts[index] = f"@verbatim\n{part.rstrip()}\n@endverbatim\n"
        else:
            part = re.sub(r'[\\@<>&#%"]|--|::', r"\\\g<0>", part)
            parts[index] = re.sub(r"(?:^|(?<=\.)\s+)(Errors|Thread):", r"\n\n<b>\1:</b>", part)
    return "".join(parts)


def mark_members(declaration: str) -> str:
    """Marks the comments inside a declaration, or behind it."""
    def mark(match: re.Match[str]) -> str:
        is_trailing = declaration[:match.start()].rpartition("\n")[2].strip()
        return f"/**{'<' if is_trailing else ''} {markup(match[0])} */"
    return re.sub(COMMENT, mark, declaration, flags=re.S)


def expand_error_table(source: str) -> str:
    """Spells out enum weft_error, so that each code has its text."""
    rows = re.findall(r'X\((\w+), (\d+), "(.*)"\)', source)
    values = "".join(f"\tWEFT_{name} = {number}, /* {text} */\n" for name, number, text in rows)
    return re.sub(r"(?<=enum weft_error \{\n).*?(?=\};)", values, source, flags=re.S)


def see_also(source: str) -> str:
    """Names the overview, and the examples that call one of a header's functions."""
    functions = set(re.findall(r"^WEFT_API .*?(\w+)\(", source, re.M))
    examples = [str(path) for path in sorted(Path("apps/examples").glob("*.c"))
                if functions.intersection(re.findall(r"weft_\w+", path.read_text("utf-8")))]
    return "@see " + ", ".join(["weft(7) for the rules on errors, ownership and threads", *examples])


def usage(name: str, source: str) -> str:
    """Says how to include and link a header. One that is not part of libweft names its library in its first comment."""
    library = re.search(r"(?:lib|-l)(weft-[a-z]+)", source.partition("#ifndef")[0])
    return f"<tt>\\#include \\<weft/{name}.h\\></tt> (pkg-config: <tt>{library[1] if library else 'weft'}</tt>)"


def superseded_note(declaration: str, source: str) -> str:
    """Points from a call with a timeout to its form with a deadline, if there is one."""
    call = re.match(r"WEFT_API .*?(\w+)\([^)]*\btimeout_ns", declaration)
    if not call or f"{call[1]}_until(" not in source:
        return ""
    return f"\n@note This call takes a timeout. It is superseded by {call[1]}_until(), which takes a deadline."


def groups(overview: str, names: set[str]) -> str:
    """Returns Doxygen groups for the sections and subsections in which weft(7) lists these headers."""
    def group(title: str, text: str, members: list[str]) -> str:
        name = title.lower().replace(" ", "_")
        return f"/** @defgroup {name} {title.capitalize()}\n@brief {text}\n@{{ */\n{''.join(members)}/** @}} */\n"

    def subgroup(subsection: str) -> str:
        headers = [name for name in re.findall(r'weft_(\w+) "?\(3\)', subsection) if name in names]
        return group(subsection.partition("\n")[0], "", [f"/** @addtogroup weft_{name} */\n" for name in headers])

    parts = []
    for section in overview.split("\n.SH "):
        head, *subsections = section.split("\n.SS ")
        if subsections:
            title, _, text = head.partition("\n")
            parts.append(group(title, text, [subgroup(subsection) for subsection in subsections]))
    return "".join(parts)


def convert(name: str, source: str) -> str:
    description: list[str] = []
    body = []
    pending, is_used = "", True
    for item in re.findall(rf"^(?:{COMMENT}|WEFT_\w+_DECLS|{DECLARATION}|$)", expand_error_table(source), re.S | re.M):
        if item.startswith("/*") or not item:
            if not is_used:
                description.append(pending)
            is_text = bool(item) and not item.startswith(("/* SPDX", "/* ----"))
            pending, is_used = markup(item) if is_text else "", not is_text
        elif not description and pending:
            description.append(pending)
            pending, is_used = "", True
        elif not re.match(r"#\s*(if|else|endif|include|undef|define \w+_H$)|struct \w+;|_Static_assert", item):
            body.append((f"/** {pending}{superseded_note(item, source)} */\n" if pending else "") + mark_members(item))
            is_used = True
    summary = re.split(r"[.:;]\s|\.$| \(", description[0])[0].replace("\n", " ").replace("\\", "")
    text = "\n\n".join([usage(name, source), *description, see_also(source)])
    return "\n".join([f"/** @defgroup weft_{name} {name}.h: {summary}", "", text, "@{ */", *body, "/** @} */\n"])


def main() -> None:
    directory = Path(sys.argv[1])
    directory.mkdir()
    headers = [Path(argument) for argument in sys.argv[2:]]
    overview = Path("docs/man/weft.7").read_text("utf-8")
    (directory / "groups.dox").write_text(groups(overview, {header.stem for header in headers}), "utf-8")
    for header in headers:
        (directory / header.name).write_text(convert(header.stem, header.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
