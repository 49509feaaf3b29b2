"""What an inbox takes as its database, how it reconnects, and how it cleans up."""

import asyncio
import socket
import sys
from contextlib import ExitStack, closing
from datetime import timedelta
from typing import Any
from unittest.mock import MagicMock, create_autospec
from urllib.parse import urlsplit

import django.db
import psycopg
import psycopg2
import pytest
import sqlalchemy

from outbox_client import AsyncInbox, Inbox, Outbox, OutboxError, SetupError, install_sql, read_message

from .. import servers
from ..clients import wait
from ..proxy import counting_proxy
from .conftest import Effects, only
from .libraries import LIBRARIES, Library, lambda_context, new_record

AT_ONCE = timedelta(microseconds=1)


def n_rows(owner: Any) -> int:
    return int(owner.execute("SELECT count(*) FROM outbox.inbox").fetchone()["count"])


def test_it_works_through_a_transaction_pooler(name: str, pooled_url: str, effects: Effects, caplog: pytest.LogCaptureFixture) -> None:
    with closing(LIBRARIES[name](pooled_url, True)) as library:
        event = {"Records": [new_record() for _ in range(7)] * 2}
        response = wait(library.inbox().consume(event, lambda_context(60_000), library.native(library.write_body)))
    assert (response, effects(), caplog.messages) == ({"batchItemFailures": []}, ["a"] * 7, [])


@only("psycopg_function", "sqlalchemy_psycopg", "django")
def test_a_first_delivery_takes_no_round_trip_for_its_deadline_or_for_failures(name: str, producer_url: str) -> None:
    expected = ["BEGIN", "receive", "write", "the check", "COMMIT"] + ["SAVEPOINT", "RELEASE"] * name.startswith("sqlalchemy")
    with counting_proxy(producer_url) as (url, turns), closing(LIBRARIES[name](url, False)) as library:
        inbox = library.inbox()
        for _ in range(2):  # The first also connects, and deletes expired rows.
            before = len(turns)
            assert library.consume(inbox, [new_record()], context=lambda_context(60_000)) == []
        assert turns[before:].count("client") == len(expected)


def test_a_restart_or_a_failover_between_messages_fails_none(name: str, owner: Any, owner_url: str) -> None:
    with servers.login(owner_url, "outbox_consumer") as url:
        login = urlsplit(url).username
        owner.execute(f"ALTER ROLE {login} SET default_transaction_read_only = on")
        with closing(LIBRARIES[name](url, False)) as library:
            inbox = library.inbox()
            with pytest.raises(Exception, match="read-only"):
                library.handle(inbox, new_record())
            owner.execute(f"ALTER ROLE {login} RESET ALL")
            assert library.handle(inbox, new_record()) == "handled"

            owner.execute("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = %s", [login])
            assert library.handle(inbox, new_record()) == "handled"


def test_a_restart_fails_no_message_with_djangos_pool(owner: Any, owner_url: str) -> None:
    with servers.login(owner_url, "outbox_consumer") as url, closing(LIBRARIES["django"](url, False)) as library:
        connection: Any = django.db.connections[library.database]
        connection.settings_dict["OPTIONS"]["pool"] = {"min_size": 4}
        inbox = library.inbox()
        connection.pool.open(wait=True)
        assert library.handle(inbox, new_record()) == "handled"

        owner.execute("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = %s", [urlsplit(url).username])
        try:
            response = inbox.consume({"Records": [new_record() for _ in range(10)]}, None, library.native(library.write_body))
        finally:
            connection.close()
            connection.close_pool()
    assert response == {"batchItemFailures": []}


@only("psycopg_function", "asyncpg_function", "sqlalchemy_psycopg2", "sqlalchemy_asyncpg", "django")
def test_the_log_says_why_connecting_failed(name: str, producer_url: str, caplog: pytest.LogCaptureFixture) -> None:
    url = urlsplit(producer_url)
    with closing(LIBRARIES[name](url._replace(path="/misspelt").geturl(), False)) as library:
        library.consume(library.inbox(), [new_record()])
    assert "misspelt" in caplog.text
    assert str(url.password) not in caplog.text


@pytest.mark.parametrize("connect", [psycopg.connect, psycopg2.connect])
@pytest.mark.parametrize("url", ["postgres://app:s3cret%@127.0.0.1/shop", "app:s3cret", "postgres://app:s3cret@[::1/shop"])
def test_the_log_never_quotes_a_malformed_url(connect: Any, url: str, caplog: pytest.LogCaptureFixture) -> None:
    Inbox(lambda: connect(url), "billing").consume({"Records": [new_record()]}, None, print, report_batch_item_failures=True)
    assert "URL is invalid" in caplog.text
    assert "s3cret" not in caplog.text


@only("psycopg_function", "psycopg2", "asyncpg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg", "django")
def test_the_deadline_only_lowers_timeouts(
    name: str, owner: Any, owner_url: str, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    """The login may not call set_config, which would pin a connection of RDS Proxy."""
    settings = """INSERT INTO effect SELECT concat_ws(' ', current_setting('statement_timeout'),
        current_setting('lock_timeout')::interval BETWEEN '1 ms' AND '30 s',
        current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '1 ms' AND '60 s')"""
    with servers.login(owner_url, "outbox_consumer") as url, ExitStack() as stack:
        for setting in ("statement_timeout = '20s'", "lock_timeout = '1d'", "default_transaction_isolation = serializable"):
            owner.execute(f"ALTER ROLE {urlsplit(url).username} SET {setting}")
        library = stack.enter_context(closing(LIBRARIES[name](url, False)))
        library.handle(library.inbox(keep=None), new_record())  # Django calls set_config to connect.
        owner.execute("REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC")
        stack.callback(owner.execute, "GRANT EXECUTE ON FUNCTION set_config TO PUBLIC")

        handler = library.native(lambda tx, _: library.execute(tx, settings))
        wait(library.inbox().consume({"Records": [new_record()]}, lambda_context(60_000), handler))
    assert (effects(), caplog.messages) == (["20s t t", "a"], [])


@only("psycopg_function", "psycopg2", "asyncpg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg", "django")
def test_a_schema_without_limit_time_fails_the_message_and_asks_for_a_migration(
    library: Library, owner: Any, effects: Effects, caplog: pytest.LogCaptureFixture
) -> None:
    owner.execute("ALTER FUNCTION outbox.limit_time RENAME TO missing")
    try:
        failed = library.consume(library.inbox(), [new_record()], context=lambda_context(60_000))
    finally:
        owner.execute("ALTER FUNCTION outbox.missing RENAME TO limit_time")
    assert (len(failed), effects()) == (1, [])
    assert "schema is missing or too old" in caplog.text


@only("psycopg_function", "psycopg2", "asyncpg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg", "django")
@pytest.mark.parametrize("lock", ["SELECT outbox.receive('billing', '{}')", "LOCK TABLE outbox.inbox -- {}"], ids=["row", "table"])
def test_recording_a_message_waits_for_a_lock_only_half_of_the_time(
    library: Library, owner: Any, lock: str, caplog: pytest.LogCaptureFixture
) -> None:
    inbox, record = library.inbox(), new_record()
    for _ in range(7):  # The drivers then prepare the statement.
        library.consume(inbox, [new_record()], context=lambda_context(60_000))
    with owner.transaction(force_rollback=True):
        owner.execute(lock.format(read_message(record).message_id))
        assert library.consume(inbox, [record], context=lambda_context(6000)) == [record["messageId"]]
    assert "canceling statement due to lock timeout" in caplog.text


def socket_of(tx: Any) -> socket.socket:
    """Of the driver's connection behind a handler's connection or session."""
    if hasattr(tx, "get_bind"):
        tx = getattr(tx, "sync_session", tx).connection().connection.driver_connection
    tx = tx.connection if hasattr(tx, "alias") else tx
    number = (tx if hasattr(tx, "fileno") else tx._transport.get_extra_info("socket")).fileno()
    return socket.fromfd(number, socket.AF_INET, socket.SOCK_STREAM)


def tcp_options(tx: Any) -> list[int]:
    with socket_of(tx) as tcp:
        options = [getattr(socket, name) for name in ("TCP_KEEPIDLE", "TCP_USER_TIMEOUT")]
        return [tcp.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE), *(tcp.getsockopt(socket.IPPROTO_TCP, it) for it in options)]


def options_in_handler(library: Library) -> list[int]:
    async def handler(tx: Any, _: object) -> None:
        found.extend(await tx.run_sync(tcp_options) if hasattr(tx, "run_sync") else tcp_options(tx))

    found: list[int] = []
    library.handle(library.inbox(), new_record(), handler)
    return found


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")
def test_the_kernel_watches_each_connection(library: Library) -> None:
    assert [options_in_handler(library) for _ in range(4)] == [[1, 10, 15_000]] * 4


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")
@pytest.mark.parametrize("connect", [psycopg.connect, psycopg2.connect], ids=["psycopg", "psycopg2"])
@pytest.mark.parametrize("own", ["keepalives=0", "tcp_user_timeout=0", "tcp_user_timeout=9000", "keepalives_idle=77", "keepalives_count=3"])
def test_one_value_of_the_user_leaves_all_options_alone(producer_url: str, connect: Any, own: str) -> None:
    connection = connect(producer_url, **dict([own.split("=")]))
    before = tcp_options(connection)
    with closing(Library(lambda: connection)) as library:
        assert options_in_handler(library) == before


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")
def test_a_connection_goes_back_without_the_limit_for_unsent_data(library: Library) -> None:
    async def handler(tx: Any, _: object) -> None:
        sockets.append(await tx.run_sync(socket_of) if hasattr(tx, "run_sync") else socket_of(tx))

    sockets = list[socket.socket]()
    library.handle(library.inbox(), new_record(), handler)
    with sockets[0] as tcp:
        assert tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 0


@only("asyncpg_function")
def test_each_event_loop_gets_its_own_connection(library: Library) -> None:
    inbox = library.inbox()
    assert [asyncio.run(inbox.handle(new_record(), library.write_body)) for _ in range(2)] == ["handled"] * 2


def test_an_open_transaction_is_refused_and_left_alone(producer_url: str, effects: Effects) -> None:
    with psycopg.connect(producer_url, autocommit=True) as connection:
        inbox = Inbox(lambda: connection, "billing")
        assert inbox.handle(new_record(), lambda *_: None) == "handled"
        assert connection.autocommit
        with connection.transaction():
            connection.execute("INSERT INTO effect VALUES ('outer')")
            with pytest.raises(SetupError, match="already open"):
                inbox.handle(new_record(), print)
    assert effects() == ["outer"]


@only("psycopg", "asyncpg", "sqlalchemy_psycopg", "sqlalchemy_asyncpg")
def test_a_database_of_the_other_kind_is_refused(library: Library) -> None:
    with pytest.raises(TypeError, match="so use"):
        (Inbox if library.is_async else AsyncInbox)(library.database, "billing")


def test_wrong_arguments_are_refused(owner: Any) -> None:
    for database, advice in [(owner, "pass a pool"), ("a URL", "pass a pool"), (sqlalchemy.create_engine("sqlite://"), "sessionmaker")]:
        with pytest.raises(TypeError, match=advice):
            Inbox(database, "billing")
    wrong: list[Any] = [{"consumer": " "}, {"keep": 70}, {"keep": timedelta(0)}, {"margin": -AT_ONCE}]
    for options in wrong:
        with pytest.raises(ValueError, match=next(iter(options))):
            Inbox(psycopg.connect, **{"consumer": "billing"} | options)


def test_a_mocked_database_never_skips_the_work_in_silence() -> None:
    for database in (MagicMock(), create_autospec(psycopg.Connection)):
        with pytest.raises((OutboxError, TypeError, AttributeError)):
            Inbox(database, "billing").handle(new_record(), print)


def test_the_outbox_names_the_schema(empty_url: str) -> None:
    servers.execute(empty_url, install_sql(schema="acme"))
    with psycopg.connect(empty_url) as connection:
        with pytest.raises(SetupError, match="run the migrations"):
            Inbox(lambda: connection, "billing").handle(new_record(), print)
        assert Inbox(lambda: connection, "billing", outbox=Outbox(schema="acme")).handle(new_record(), lambda *_: None) == "handled"


def test_the_first_message_of_a_process_deletes_only_expired_rows(library: Library, owner: Any) -> None:
    owner.execute("TRUNCATE outbox.inbox")  # One step covers only a small table.
    for options in ({}, {"keep": None}, {"keep": AT_ONCE}, {"keep": AT_ONCE}):
        library.handle(library.inbox("billing", **options), new_record())
    rows = owner.execute("SELECT round(extract(epoch FROM expires_at - now()) / 86400) AS days FROM outbox.inbox ORDER BY 1")
    assert [row["days"] for row in rows] == [70, None]


@only("psycopg_function")
def test_the_inbox_stops_growing_under_steady_traffic(library: Library, owner: Any) -> None:
    inbox = library.inbox(keep=AT_ONCE)
    for _ in range(100):
        inbox.consume({"Records": [new_record() for _ in range(10)]}, None, lambda *_: None)
        assert n_rows(owner) < 500


def test_a_failed_cleaning_fails_no_message(library: Library, owner: Any, caplog: pytest.LogCaptureFixture) -> None:
    owner.execute("REVOKE EXECUTE ON FUNCTION outbox.purge_inbox FROM outbox_consumer")
    try:
        inbox = library.inbox()
        assert [library.handle(inbox, new_record()) for _ in range(2)] == ["handled"] * 2
    finally:
        owner.execute("GRANT EXECUTE ON FUNCTION outbox.purge_inbox TO outbox_consumer")
    assert "could not clean the inbox" in caplog.text
