"""Where the manual's pages are, in the repository and on the site.

Each folder is one tab of the site. Only the index and the runbook, which deployed alarms name, lie in docs/ itself.
"""

from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
DOCS = ROOT / "docs"
CONFIG = HERE / "mkdocs.yml"
WORK = ROOT / "target/site"
HTML = WORK / "html"
PICTURES = {".png", ".svg"}


def pages() -> list[Path]:
    front = DOCS / "README.md"
    return [front, *sorted(set(DOCS.rglob("*.md")) - {front})]


def staged_path(file: Path) -> Path:
    """The path under which the generator gets a file or folder of the repository."""
    path = file.relative_to(DOCS) if file.is_relative_to(DOCS) else "repository" / file.relative_to(ROOT)
    path = Path(*(part.lstrip(".") for part in path.parts))  # The generator skips hidden files.
    if file.is_dir():
        return path / "files.md"
    return path if file.suffix in {".md", *PICTURES} else path.with_name(f"{path.name}.md")
