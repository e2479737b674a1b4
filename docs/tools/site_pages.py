# SPDX-License-Identifier: Apache-2.0
"""Usage: site_pages.py DIRECTORY

Prepares the input of MkDocs: DIRECTORY/mkdocs.yml, whose navigation follows docs/README.md, and DIRECTORY/pages. The
pages keep their paths in the source tree, and the source files that they link to are added, so that all links work.
Run it at the root of the source tree.
"""
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

LINK = re.compile(r"(?<=\]\()[^):#]+(?=[)#])")
LINE_BEFORE_BLOCK = re.compile(r"^((?![| ]|- |\d+\. ).+\n)(?=\||- |1\. )", re.M)


def render_manual_page(path: Path) -> str:
    """Returns a page of docs/man as Markdown that consists of HTML."""
    html = subprocess.run(["groff", "-k", "-man", "-Thtml", "-P-l", "-P-r", str(path)],
                          check=True, capture_output=True, text=True).stdout
    body = re.sub(r".*</h1>|</body>.*", "", html, flags=re.S).replace("&minus;", "-")
    return f"# {path.stem}({path.suffix[1:]})\n\n<div>{body}</div>\n"


def render(path: Path) -> str:
    """Returns a file or a directory of the source tree as Markdown."""
    if path.is_dir():
        names = sorted(child.name for child in path.iterdir() if child.is_file())
        return f"# {path}\n\n" + "".join(f"- [{name}]({name})\n" for name in names)
    if path.parent == Path("docs/man"):
        return render_manual_page(path)
    text = path.read_text("utf-8", errors="replace")
    if "\0" in text:
        return f"# {path}\n\nThis is a binary file. See the source tree.\n"
    if path.suffix != ".md":
        return f"# {path}\n\n````\n{text}````\n"
    # Unlike GitHub, Python-Markdown needs an empty line before a table or a list.
    parts = re.split(r"(^```.*?^```)", text, flags=re.S | re.M)
    parts[::2] = [LINE_BEFORE_BLOCK.sub(r"\1\n", part) for part in parts[::2]]
    return "".join(parts)


def page_of(path: Path) -> Path:
    """Returns where a file or a directory of the source tree is in the site."""
    if path.is_dir():
        return page_of(path / "README.md")
    # MkDocs leaves out names that begin with a dot.
    path = Path(*(part.lstrip(".") for part in path.parts))
    return path if path.suffix in (".md", ".png", ".svg") else path.with_name(path.name + ".md")


def add_page(path: Path, pages: Path) -> None:
    """Adds a file or a directory to the site, with everything that it links to."""
    if (path / "README.md").exists():
        path /= "README.md"
    page = pages / page_of(path)
    if page.exists():
        return
    page.parent.mkdir(parents=True, exist_ok=True)
    if page.suffix != ".md":
        shutil.copy(path, page)
        return
    page.touch()

    def follow(link: re.Match[str]) -> str:
        target = Path(os.path.normpath((path if path.is_dir() else path.parent) / link[0]))
        if not target.exists() or target.parts[:1] == ("..",):
            return link[0]
        add_page(target, pages)
        return os.path.relpath(pages / page_of(target), page.parent)

    text = render(path)
    page.write_text(LINK.sub(follow, text) if path.is_dir() or path.suffix == ".md" else text, "utf-8")


def navigation() -> list[object]:
    entries: list[object] = [{"Overview": "README.md"}, {"Contents": "docs/README.md"},
                             {"C API reference": "api/index.html"}]
    for section in Path("docs/README.md").read_text("utf-8").split("\n## ")[1:]:
        rows = re.findall(r"^\| \[(.*?)\]\((.*?)\)", section, re.M)
        pages = [{title: str(page_of(Path("docs", link)))} for title, link in rows]
        entries.append({section.partition("\n")[0]: pages})
    return [*entries, {"Project": [{"changelog": "CHANGELOG.md"}, {"contributing": "CONTRIBUTING.md"}]}]


def main() -> None:
    directory = Path(sys.argv[1])
    for name in ("README.md", "docs/README.md", "CHANGELOG.md", "CONTRIBUTING.md"):
        add_page(Path(name), directory / "pages")
    (directory / "pages/site.css").write_text(".wy-table-responsive table td { white-space: normal !important; }\n"
                                              ".rst-content code { white-space: pre-wrap; }\n")
    # JSON is YAML. Highlighting is off because the theme would load it from another site.
    (directory / "mkdocs.yml").write_text(json.dumps({
        "site_name": "weft", "docs_dir": "pages", "use_directory_urls": False, "nav": navigation(),
        "theme": {"name": "readthedocs", "highlightjs": False}, "extra_css": ["site.css"]}))


if __name__ == "__main__":
    main()
