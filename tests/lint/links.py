#!/usr/bin/env -S python3 -B
"""Checks that references to files in the repository are not broken.

The target of every relative link in a Markdown file must exist, and so must the heading that the
link names. A path such as docs/internals/testing.md in any other file, for example in a comment or
an error message, must exist too. Each index must list every page in its directory.
"""
import functools
import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
INDEXES = (ROOT / "docs/README.md", ROOT / "docs/operating/README.md")
_CODE_BLOCK = re.compile(r"^( *)```.*?^\1```", re.MULTILINE | re.DOTALL)


def source_files():
    for top in sorted(ROOT.iterdir()):
        if top.name not in (".git", ".cache", "build"):
            yield from (path for path in [top, *sorted(top.rglob("*"))] if path.is_file())


@functools.cache
def prose(path):
    """Returns the text of a Markdown file without its code blocks, keeping the line numbers."""
    return _CODE_BLOCK.sub(lambda block: "\n" * block[0].count("\n"), path.read_text("utf-8"))


def anchors(path):
    """Returns the anchors that GitHub generates for the headings of a Markdown file."""
    found = set()
    for heading in re.findall(r"^#+ (.*)", prose(path), re.MULTILINE):
        anchor = base = re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")
        duplicates = 0
        while anchor in found:
            duplicates += 1
            anchor = f"{base}-{duplicates}"
        found.add(anchor)
    return found


def references(path):
    """Yields the line number, the target file and the anchor of each reference in `path`."""
    if path.suffix == ".md":
        text, base = prose(path), path.parent
        pattern = r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]*))?\)"
    else:
        text, base = path.read_text("utf-8", errors="replace"), ROOT
        pattern = r"(?<![\w/])(docs/[\w/-]+\.md)(?:#([\w-]+))?"
    for match in re.finditer(pattern, text):
        target = (base / match[1]).resolve() if match[1] else path
        yield text.count("\n", 0, match.start()) + 1, target, match[2]


def problems():
    for path in source_files():
        for line, target, anchor in references(path):
            if not target.exists():
                yield f"{path}:{line}: {target} does not exist"
            elif anchor and target.suffix == ".md" and anchor not in anchors(target):
                yield f"{path}:{line}: {target.name} has no heading #{anchor}"
    for index in INDEXES:
        listed = {index, *(target for _, target, _ in references(index))}
        for page in sorted(set(index.parent.glob("*.md")) - listed):
            yield f"{index}: does not list {page.name}"


if __name__ == "__main__":
    sys.exit("\n".join(problems()).replace(f"{ROOT}/", "") or None)
