"""Follows each guide as a reader would, in its project from examples/guides.

A block of `sh` is run. A block of `python` starts with a comment that names its file, and is added to the end of that file.
"""

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

from outbox_client import install_sql

from . import servers
from .project import Project
from .queues import Queue

EXAMPLES = servers.CHECKOUT / "examples"


def page(name: str) -> str:
    return (servers.CHECKOUT / "docs" / name).read_text("utf-8")


def blocks(text: str) -> list[tuple[str, str]]:
    return re.findall(r"^```(\w*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def follow_guide(project: Project, name: str, *, first_step: str) -> None:
    """The project's first step needs the packages that the guide's first block installs. The optional wakes need boto3."""
    shutil.copytree(EXAMPLES / "guides" / name, project.folder, dirs_exist_ok=True)
    (_, install), *steps = blocks(page(f"libraries/{name}.md"))
    install = install.replace("CLONE", shlex.quote(str(servers.CHECKOUT)))
    follow(project, [("sh", f"{install.strip()} boto3"), ("sh", first_step), *steps])


def follow(project: Project, steps: list[tuple[str, str]]) -> None:
    for language, code in steps:
        if language == "sh":
            project.run(code)
        else:
            named = re.match(r"# (\S+\.py)\b", code)
            assert language == "python" and named, f"this block is neither sh nor a Python file:\n{code}"
            with (project.folder / named[1]).open("a", encoding="utf-8") as file:
                file.write(f"\n{code}")


@pytest.fixture
def project(tmp_path: Path, empty_url: str, queue: Queue) -> Iterator[Project]:
    # A copy, because Python writes bytecode beside it, and cargo compiles the tests again after any change in shared/.
    plugin = shutil.copytree(servers.CHECKOUT / "shared/outbox-admin/python", tmp_path / ".plugin")
    project, server = Project(tmp_path), urlsplit(empty_url)
    project.environment |= {
        "DATABASE_URL": empty_url,
        "PGHOST": str(server.hostname),
        "PGPORT": str(server.port or 5432),
        "PGUSER": str(server.username),
        "PGPASSWORD": str(server.password),
        "PGDATABASE": server.path[1:],
        "OUTBOX_WAKE_QUEUE_URL": queue.url,
        # These two stand in for the wheel outbox-relay, which takes minutes to compile.
        "PYTHONPATH": str(plugin),
        "PYTEST_PLUGINS": "outbox_relay.pytest_plugin",
    }
    yield project
    servers.execute(servers.SERVER_URL, f"DROP DATABASE IF EXISTS test_{server.path[1:]} WITH (FORCE)")


def test_the_django_guide_works_and_its_tests_pass_again_on_the_reused_database(project: Project, queue: Queue) -> None:
    follow_guide(project, "django", first_step="python manage.py makemigrations")
    shutil.copy(EXAMPLES / "testing/django/test_delivery.py", project.folder / "shop")
    for _ in range(2):
        assert "2 passed" in project.run("pytest --ds config.settings --reuse-db")
    assert queue.bodies() == ["wake", "wake"]  # From the two runs of the test that commits.


def test_the_recipe_for_djangos_tasks_works(project: Project) -> None:
    follow_guide(project, "django", first_step="python manage.py makemigrations")
    follow(project, blocks((EXAMPLES / "django-tasks/README.md").read_text("utf-8")))
    project.run("python worker.py")  # As Lambda imports it, before anything has set Django up
    shutil.copy(EXAMPLES / "testing/django/test_tasks.py", project.folder / "shop")
    assert "10 passed" in project.run("pytest --ds config.settings shop/test_tasks.py")


def test_the_sqlalchemy_guide_works(project: Project, queue: Queue) -> None:
    follow_guide(project, "sqlalchemy", first_step="alembic upgrade head")
    project.run("python async_demo.py")
    project.run("alembic downgrade -1")
    assert queue.bodies() == ["wake"]


def test_the_python_pages_consumer_and_its_test_work(empty_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DATABASE_URL", empty_url)
    servers.execute(empty_url, install_sql())
    servers.execute(empty_url, (EXAMPLES / "quickstart/shop.sql").read_text("utf-8"))
    consumer, test = (code for _, code in blocks(page("libraries/python.md").partition("## Consume")[2]))
    exec(consumer + test, {})
    with psycopg.connect(empty_url) as connection:
        assert connection.execute("SELECT order_id FROM invoice").fetchall() == [(42,)]


def test_a_django_service_needs_at_most_15_lines() -> None:
    lines = [line for language, code in blocks(page("libraries/django.md")) if language == "python" for line in code.splitlines()]
    assert 0 < len([line for line in lines if line and not line.startswith("#")]) <= 15
