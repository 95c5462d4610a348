"""Hooks for MkDocs. The pages are written for GitHub, and these hooks adapt them to the site."""

import os
import pathlib
import posixpath
import re

ROOT = pathlib.Path(__file__).resolve().parents[1]
MANUAL = ROOT / "docs"
LINK = re.compile(r"(?<=\]\()([^)#:\s]+)(#[^)\s]*)?(?=\))")  # the path and the anchor of a relative link
ITEM = re.compile(r"^(- |\d+\. ).*(?:\n+  .*)*", re.M)  # with its indented lines
FENCED = re.compile(r"(^ *```.*?^ *```)", re.M | re.S)


def repository():
    """In a workflow, that is the repository being built. Otherwise it is the one that the page Install names."""
    named = re.search(r"repository=(\S+)", (MANUAL / "install/linux.md").read_text())[1]
    return "https://github.com/" + os.environ.get("GITHUB_REPOSITORY", named)


def places():
    """Maps each page that the front page links to the headings under which it stands there.

    A page belongs where a list first names it. A link in a paragraph counts only if no list has
    the page, and the table of other names does not count at all.
    """
    links, headings = [], ()
    for block in (MANUAL / "README.md").read_text().split("\n\n"):
        if heading := re.match(r"(##+) (.*)", block):
            headings = (*headings[: len(heading[1]) - 2], heading[2])
        elif not block.startswith("|"):
            is_list = bool(re.match(r"(-|\d+\.) ", block))
            links += [(page, headings, is_list) for page, _ in LINK.findall(block) if not page.startswith("../")]
    listed = {page for page, _, is_list in links if is_list}
    found = {}
    for page, headings, is_list in links:
        if is_list or page not in listed:
            found.setdefault(page, headings)
    return found


def section(entries, name):
    """The entries of the section with this name, which is added if it is missing."""
    for entry in entries:
        if isinstance(entry, dict) and name in entry:
            return entry[name]
    entries.append({name: []})
    return entries[-1][name]


def navigation():
    """The order of the front page. MkDocs fails on a page that the front page does not link."""
    top = [{"Home": "README.md"}]
    for page, headings in places().items():
        entries = top
        for heading in headings:
            entries = section(entries, heading)
        entries.append(page)
    return top


def on_config(config):
    config.nav = navigation()
    config.repo_url, config.repo_name = repository(), "GitHub"
    config.site_url = os.environ.get("SITE_URL") or config.site_url


def from_github(text):
    """Evens out two differences between GitHub's Markdown and that of MkDocs."""
    # MkDocs wants the contents of a list's item indented by four spaces, whatever the width of its marker.
    text = ITEM.sub(lambda item: item[0].replace("\n ", "\n " + " " * (4 - len(item[1]))), text)
    # In a table, GitHub needs a backslash before a | in code, and MkDocs would show that backslash.
    return re.sub(r"(?m)^\|.*", lambda row: re.sub(r"`.*?`", lambda code: code[0].replace("\\|", "|"), row[0]), text)


def on_page_markdown(markdown, page, config, files):
    folder = posixpath.join("docs", posixpath.dirname(page.file.src_uri))

    def rewrite(link):
        """A link to a file that the site lacks, such as source code or a manifest, leads to the repository."""
        target = posixpath.normpath(posixpath.join(folder, link[1]))
        anchor = link[2] or ""
        if not (ROOT / target).exists():
            return link[0]  # MkDocs warns about it
        shown = posixpath.join(target, "README.md") if (ROOT / target).is_dir() else target  # as on GitHub
        file = files.get_file_from_path(posixpath.relpath(shown, "docs"))
        if file and file.inclusion.is_included():
            return posixpath.relpath(shown, folder) + anchor
        return f"{config.repo_url}/blob/main/{target}{anchor}"

    parts = FENCED.split(markdown)
    parts[::2] = [LINK.sub(rewrite, from_github(text)) for text in parts[::2]]
    return "".join(parts)
