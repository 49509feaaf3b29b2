"""Where the manual's pages are, in the repository and on the site.

Each part of the manual has a folder. Only the index, the runbook that alarms name, and the forwarding pages lie in docs/ itself.
"""

from functools import cache
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
DOCS = ROOT / "docs"
CONFIG = HERE / "mkdocs.yml"
WORK = ROOT / "target/site"
HTML = WORK / "html"
PICTURES = {".png", ".svg"}
FORWARDS = "<!-- Generated, because programs print this page's name: run make check-site UPDATE=1. -->"


def pages() -> list[Path]:
    front = DOCS / "README.md"
    return [front, *sorted(set(DOCS.rglob("*.md")) - {front, *forwarding_pages()})]


@cache
def forwarding_pages() -> list[Path]:
    return sorted(page for page in DOCS.glob("*.md") if page.read_text("utf-8").startswith(FORWARDS))


def page_named(name: str) -> Path:
    """The page that a short name, such as operations.md, stands for."""
    found = [page for page in pages() if page.name == name]
    if len(found) != 1:
        raise SystemExit(f"docs/{name} must lead to one page, but the manual has {len(found)} with that name")
    return found[0]


def staged_path(file: Path) -> Path:
    """The path under which the generator gets a file or folder of the repository."""
    path = file.relative_to(DOCS) if file.is_relative_to(DOCS) else "repository" / file.relative_to(ROOT)
    path = Path(*(part.lstrip(".") for part in path.parts))  # The generator skips hidden files.
    if file.is_dir():
        return path / "files.md"
    return path if file.suffix in {".md", *PICTURES} else path.with_name(f"{path.name}.md")
