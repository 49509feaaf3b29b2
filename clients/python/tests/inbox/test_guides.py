"""Runs the Lambda functions on the pages for Django and SQLAlchemy. A trigger may ignore their result, so a failure must raise."""

import re
from collections.abc import Callable
from contextlib import closing
from textwrap import dedent
from types import SimpleNamespace
from typing import Any

import pytest
from django.db import connections
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import make_url
from sqlalchemy.orm import sessionmaker

from outbox_client import BatchFailed, Inbox, Message
from outbox_client.testing import sqs_record

from .. import servers
from ..clients import DjangoClient
from ..test_guides import page
from .conftest import Effects, only
from .libraries import TABLE, Library, SqlAlchemy, lambda_context
from .test_frameworks import Effect

Function = Callable[[object, object], object]


def example(name: str, heading: str) -> str:
    """Returns the first indented block below the heading."""
    section = page(f"libraries/{name}.md").partition(f"# {heading}\n")[2]
    return dedent(re.findall(r"\n\n( {4}.*\n(?: {4}.*\n|\n)*)", section)[0])


def function_of(code: str, **names: Any) -> Function:
    exec(code, names)
    function: Function = names["handler"]
    return function


def djangos_function(alias: str, create: Callable[..., object]) -> Function:
    code = example("django", "Consume").replace('Inbox("billing")', f'Inbox("billing", using={alias!r})')
    return function_of(code, Invoice=SimpleNamespace(objects=SimpleNamespace(create=create)))


def insert(alias: str, name: str, once: int | None = None) -> None:
    with connections[alias].cursor() as cursor:
        cursor.execute("INSERT INTO effect VALUES (%s, %s)", [name, once])


def record(name: str, once: int | None = None) -> dict[str, Any]:
    return sqs_record(Message("orders", "order.placed.v1", {"name": name, "once": once}))


def check_that_one_failure_fails_the_invocation(function: Function, effects: Effects) -> None:
    first, too_large, last = record("first"), record("too large", 2**40), record("last")
    with pytest.raises(BatchFailed, match="1 failed"):
        function({"Records": [first, too_large, last]}, lambda_context(600_000))
    assert effects() == ["first", "last"]
    function({"Records": [first, last, record("new")]}, lambda_context(600_000))
    assert effects() == ["first", "last", "new"]


@only("django")
def test_djangos_function_raises_if_one_message_fails(library: Library, effects: Effects) -> None:
    function = djangos_function(library.database, lambda **fields: insert(library.database, **fields))
    check_that_one_failure_fails_the_invocation(function, effects)


@only("django")
def test_djangos_function_reconnects_to_a_second_database(library: Library, empty_url: str) -> None:
    servers.execute(empty_url, TABLE)
    with closing(DjangoClient(empty_url, False)) as second:
        function = djangos_function(library.database, lambda **fields: insert(second.alias, **fields))
        function({"Records": [record("before")]}, None)
        connections[second.alias].connection.close()  # Behind Django's back, as when the server ends an idle connection
        function({"Records": [record("after")]}, None)
        with connections[second.alias].cursor() as cursor:
            cursor.execute("SELECT name FROM effect ORDER BY name")
            assert cursor.fetchall() == [("after",), ("before",)]


@only("sqlalchemy_psycopg")
def test_sqlalchemys_function_raises_if_one_message_fails(library: SqlAlchemy, effects: Effects) -> None:
    function = function_of(example("sqlalchemy", "Consume"), sessionmaker=sessionmaker, engine=library.engine, Inbox=Inbox, Invoice=Effect)
    check_that_one_failure_fails_the_invocation(function, effects)


def test_flasks_function_raises_if_one_message_fails(producer_url: str, effects: Effects) -> None:
    def create_invoice(fields: dict[str, Any]) -> None:
        db.session.add(Effect(**fields))
        db.session.commit()

    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = make_url(producer_url).set(drivername="postgresql+psycopg")
    db = SQLAlchemy(app)
    function = function_of(example("flask", "Scoped sessions and Flask"), app=app, db=db, Inbox=Inbox, create_invoice=create_invoice)
    try:
        check_that_one_failure_fails_the_invocation(function, effects)
    finally:
        with app.app_context():
            db.engine.dispose()
