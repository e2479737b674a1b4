# SPDX-License-Identifier: Apache-2.0
"""Usage: doxygen_comments.py DIRECTORY HEADER...

Copies public headers into DIRECTORY with their plain comments marked up for Doxygen, so that the headers need no
markup. The first comment describes the header. Any other describes the code before it on its line, or else the
declarations that follow it, up to an empty line or the next comment.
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
            body.append((f"/** {pending} */\n" if pending else "") + mark_members(item))
            is_used = True
    summary = re.split(r"[.:;]\s|\.$| \(", description[0])[0].replace("\n", " ").replace("\\", "")
    text = "\n\n".join([f"<tt>\\#include \\<weft/{name}.h\\></tt>", *description, see_also(source)])
    return "\n".join([f"/** @defgroup weft_{name} {name}.h: {summary}", "", text, "@{ */", *body, "/** @} */\n"])


def main() -> None:
    directory = Path(sys.argv[1])
    directory.mkdir()
    for header in map(Path, sys.argv[2:]):
        (directory / header.name).write_text(convert(header.stem, header.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
