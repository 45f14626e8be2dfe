#!/usr/bin/python3
"""usage: mk/manual/build.py DIRECTORY

Builds docs/ as a site in DIRECTORY, with MkDocs. Run it from the top of the source tree. It exits
with 1 if a link or an anchor is broken, or if a page would load an image from another host.

The pages are written for GitHub, and MkDocs reads nested lists, fenced blocks in lists and anchors
differently. So markdown-it renders each page into a staging directory. Only the headings stay
Markdown there, because MkDocs makes its menus and its search index from them.

The site must work without the repository. So each file outside docs/ that a page links to is added
below source/: Markdown as a page, whose links are followed too, and other text as a plain listing.
The navigation has the `##` headings of docs/README.md, with the first link of each list item.
"""
import html
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from markdown_it import MarkdownIt
from markdown_it.token import Token

HERE = Path(__file__).parent
DOCS = Path('docs')
INDEX = DOCS / 'README.md'
IMAGES = ('.png', '.svg')
MARKDOWN = MarkdownIt('commonmark').enable(['table', 'strikethrough'])
LINK = re.compile(r'(<\w+\b[^>]*? (href|src)=")([^"]*)')

Navigation = list[dict[str, list[dict[str, str]]]]


def resolve(page: Path, path: str) -> Path:
    """Returns the file that a link of `page` names. A directory stands for its README."""
    target = Path(os.path.normpath(page.parent / unquote(path))) if path else page
    return target / 'README.md' if (target / 'README.md').is_file() else target


def staged_path(source: Path) -> Path:
    path = source.relative_to(DOCS) if DOCS in source.parents else 'source' / source
    path = Path(*(re.sub(r'^\.', '_', part) for part in path.parts))  # MkDocs skips hidden files
    if path.name == 'README.md':
        return path.with_name('index.md')
    return path if path.suffix in ('.md', *IMAGES) else path.with_name(f'{path.name}.html')


def plain_text(tokens: list[Token]) -> str:
    return ''.join(' ' if token.type == 'softbreak' else token.content
                   for token in tokens if token.type != 'html_inline')


def github_anchor(heading: Token, seen: Counter[str]) -> str:
    anchor = re.sub(r'[^\w -]', '', plain_text(heading.children or []).lower()).replace(' ', '-')
    repeats = seen[anchor]
    seen[anchor] += 1
    return f'{anchor}-{repeats}' if repeats else anchor


def listing(source: Path) -> str:
    if source.is_dir():
        text = '\n'.join(sorted(os.listdir(source)))
    else:
        text = source.read_text('utf-8', 'replace')
    return (f'<!DOCTYPE html>\n<meta charset="utf-8">\n<title>{source}</title>\n'
            f'<h1>{source}</h1>\n<pre>{html.escape(text)}</pre>\n')


class Stage:
    """Writes the input of MkDocs, and collects what is wrong with the links."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.sources = sorted(DOCS.rglob('*.md'))
        self.anchors: set[tuple[Path, str]] = set()
        self.anchor_links: list[tuple[Path, Path, str]] = []
        self.problems: list[str] = []

    def write_all(self) -> None:
        for source in self.sources:  # grows as links are followed
            path = self.directory / staged_path(source)
            path.parent.mkdir(parents=True, exist_ok=True)
            if source.suffix in IMAGES:
                shutil.copyfile(source, path)
            elif source.suffix == '.md':
                path.write_text(self.render_page(source), 'utf-8')
            else:
                path.write_text(listing(source), 'utf-8')
        self.problems += [f'{page}: {target} has no anchor #{anchor}'
                          for page, target, anchor in self.anchor_links
                          if (target, anchor) not in self.anchors]

    def render_page(self, page: Path) -> str:
        tokens = MARKDOWN.parse(page.read_text('utf-8'))
        seen: Counter[str] = Counter()
        title, text, start = '', '', 0
        for index, token in enumerate(tokens):
            if token.type != 'heading_open' or token.level > 0:
                continue
            heading = tokens[index + 1]
            anchor = github_anchor(heading, seen)
            self.anchors.add((page, anchor))
            title = title or plain_text(heading.children or [])
            text += self.render_blocks(page, tokens[start:index])
            text += f'{"#" * int(token.tag[1])} {heading.content} {{#{anchor}}}\n\n'
            start = index + 3
        text += self.render_blocks(page, tokens[start:])
        return f'---\ntitle: {json.dumps(title or page.name)}\n---\n\n{text}'

    def render_blocks(self, page: Path, tokens: list[Token]) -> str:
        text = MARKDOWN.renderer.render(tokens, MARKDOWN.options, {})
        text = re.sub(r'<!--.*?-->', '', text, flags=re.DOTALL)
        # The theme adds this class after the browser has scrolled to an anchor, which then moves.
        text = text.replace('<table>', '<table class="table">')
        self.anchors.update((page, name) for name in re.findall(r'<a (?:id|name)="([^"]+)', text))
        text = LINK.sub(lambda link: link[1] + self.follow(page, link[2], link[3]), text)
        return f'<div>\n{text}</div>\n\n'

    def follow(self, page: Path, attribute: str, url: str) -> str:
        """Adds a link's target to the site, and returns the link's URL there."""
        link = urlsplit(url)
        if link.scheme or link.netloc:
            if attribute == 'src':
                self.problems.append(f'{page}: {url} would be loaded from another host')
            return url
        target = resolve(page, link.path)
        if target.is_absolute() or '..' in target.parts or not target.exists():
            self.problems.append(f'{page}: {link.path} is not in the source tree')
            return url
        if target not in self.sources:
            self.sources.append(target)
        if link.fragment and target.suffix == '.md':
            self.anchor_links.append((page, target, unquote(link.fragment)))
        path = os.path.relpath(staged_path(target), staged_path(page).parent)
        return link._replace(path=quote(re.sub(r'\.md$', '.html', path))).geturl()


def navigation() -> Navigation:
    sections: Navigation = []
    entries: list[dict[str, str]] = []
    tokens = MARKDOWN.parse(INDEX.read_text('utf-8'))
    for index, token in enumerate(tokens):
        if token.type == 'heading_open' and token.tag == 'h2':
            entries = []
            sections.append({plain_text(tokens[index + 1].children or []): entries})
        elif token.type == 'list_item_open':
            item = tokens[index + 2].children or []
            types = [child.type for child in item]
            if 'link_open' in types:
                link = item[types.index('link_open'):types.index('link_close')]
                target = resolve(INDEX, urlsplit(str(link[0].attrs['href'])).path)
                entries.append({plain_text(link): str(staged_path(target))})
    return sections


def build(site: Path, staging: Path) -> int:
    stage = Stage(staging / 'docs')
    stage.write_all()
    if stage.problems:
        print('cannot build the manual:', *stage.problems, sep='\n', file=sys.stderr)
        return 1
    for name in 'manual.css', 'manual.js':
        shutil.copy(HERE / name, stage.directory)
    menu = json.dumps(navigation())
    (staging / 'mkdocs.yml').write_text(f'{(HERE / "mkdocs.yml").read_text()}nav: {menu}\n')
    # With --quiet, MkDocs would not count its warnings, and `strict` would have no effect.
    mkdocs = subprocess.run([sys.executable, '-m', 'mkdocs', 'build', '--site-dir', site.resolve()],
                            cwd=staging, capture_output=True, text=True)
    if mkdocs.returncode:
        print(mkdocs.stderr, mkdocs.stdout, sep='', end='', file=sys.stderr)
    return mkdocs.returncode


def main() -> int:
    if len(sys.argv) != 2 or sys.argv[1].startswith('-') or not INDEX.is_file():
        print(__doc__, end='', file=sys.stderr)
        return 2
    site = Path(sys.argv[1])
    if site.is_dir() and any(site.iterdir()) and not (site / 'manual.css').exists():
        print(f'cannot build into {site}: MkDocs would erase its other files', file=sys.stderr)
        return 2
    with tempfile.TemporaryDirectory() as staging:
        return build(site, Path(staging))


if __name__ == '__main__':
    sys.exit(main())
