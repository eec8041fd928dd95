"""MkDocs hooks that build the site from pages that are written for GitHub.

A file outside docs/ becomes a page under repository/ if another page links to it. Files that are
not Markdown are shown as source code.
"""
import os
import pathlib
import re

from mkdocs.structure.files import File, InclusionLevel

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# Matches a code block, so that its contents are skipped, or a link to a relative path.
_LINK = re.compile(r"(?ms:^ *```.*?^ *```)"
                   r"|\[(?P<text>[^\[\]]*)\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>[^)\s]*)\)")
_COMMENT = re.compile(r"^ *<!--.*?-->\n", re.MULTILINE | re.DOTALL)
_LIST_MARKER = re.compile(r" *(?:[-*]|\d+\.) +")


def _site_path(path):
    """Returns the path within the site of a file in the repository."""
    if path.is_relative_to(DOCS):
        return path.relative_to(DOCS).as_posix()
    suffix = "" if path.suffix == ".md" else ".md"
    return f"repository/{path.relative_to(ROOT).as_posix()}{suffix}"


def _source_path(file):
    """Returns the path in the repository of a Markdown file in the site."""
    directory, _, rest = file.src_uri.partition("/")
    return ROOT / rest if directory == "repository" else DOCS / file.src_uri


def _source_code_page(path):
    return (f"---\nsearch: {{exclude: true}}\nhide: [toc]\n---\n# {path.relative_to(ROOT)}\n\n"
            f"````{path.suffix[1:]}\n{path.read_text('utf-8')}\n````\n")


def _indent_lists(markdown):
    """Indents list contents by four spaces per level, which Python-Markdown requires."""
    lines = []
    columns = []  # The column at which the contents of each open list item begin.
    in_code_block = False
    for line in markdown.split("\n"):
        if line.strip():
            while columns and not line.startswith(" " * columns[-1]):
                columns.pop()
            marker = None if in_code_block else _LIST_MARKER.match(line)
            in_code_block ^= line.lstrip().startswith("```")
            if columns:
                line = "    " * len(columns) + line[columns[-1]:]
            if marker:
                columns.append(marker.end())
        lines.append(line)
    return "\n".join(lines)


def on_files(files, config):
    """Adds the files outside docs/ that are reachable through links."""
    pending = [_source_path(file) for file in files.documentation_pages()]
    while pending:
        page = pending.pop()
        for link in _LINK.finditer(page.read_text("utf-8")):
            target = (page.parent / (link["path"] or ".")).resolve()
            if not target.is_file() or files.get_file_from_path(_site_path(target)):
                continue
            if target.suffix == ".md":
                pending.append(target)
                content, inclusion = target.read_text("utf-8"), InclusionLevel.INCLUDED
            else:
                content, inclusion = _source_code_page(target), InclusionLevel.NOT_IN_NAV
            files.append(
                File.generated(config, _site_path(target), content=content, inclusion=inclusion))
    return files


def on_page_markdown(markdown, page, **_):
    """Points the links at the pages of the site, and converts GitHub's Markdown dialect."""
    if page.file.inclusion == InclusionLevel.NOT_IN_NAV:
        return markdown

    def rewrite(link):
        if not link["path"]:
            return link[0]
        target = (_source_path(page.file).parent / link["path"]).resolve()
        if target.is_dir():
            return link["text"]  # The site has no directory listings.
        path = os.path.relpath(_site_path(target), os.path.dirname(page.file.src_uri) or ".")
        return f"[{link['text']}]({path}{link['anchor']})"

    return _indent_lists(_LINK.sub(rewrite, _COMMENT.sub("", markdown)))
