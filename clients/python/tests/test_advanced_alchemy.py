"""Advanced Alchemy's routing session, which keeps its reads on the primary once it is asked for a write.

Its async session is left out, because version 1.12 can't create one with SQLAlchemy 2.1.
"""

from collections.abc import Iterator

import pytest
from advanced_alchemy.config.routing import RoutingConfig
from advanced_alchemy.routing import RoutingSyncSessionMaker
from sqlalchemy import text

from outbox_client.celery import use_sqlalchemy

from .celery.routing import SECOND_COMMIT_FAILED, WAYS, Shop, reads_from_standby, shop_on
from .celery.tasks import make_app, note
from .clients import wait
from .queues import Queue
from .standby import Pair

pytestmark = pytest.mark.filterwarnings(SECOND_COMMIT_FAILED)


@pytest.fixture(params=[True, False], ids=["sticky", "not sticky"])
def shop(request: pytest.FixtureRequest, replicated: Pair, queue: Queue) -> Iterator[Shop]:
    primary, standby = (url.replace("postgresql", "postgresql+psycopg", 1) for url in (replicated.primary_url, replicated.standby_url))
    config = RoutingConfig(primary_connection_string=primary, read_replicas=[standby], sticky_after_write=request.param)
    sessions = RoutingSyncSessionMaker(config)
    with make_app(prefix="") as app, shop_on(replicated.primary_url, sessions) as shop:
        app.conf.task_default_queue = queue.name
        use_sqlalchemy(app)
        yield shop
    sessions.close_all()


@pytest.mark.parametrize("way", WAYS)
def test_a_message_commits_only_with_its_change(shop: Shop, queue: Queue, way: str) -> None:
    wait(shop.check_every_transaction(way))
    assert queue.bodies() == []


def test_a_session_that_enqueues_nothing_keeps_its_reads_on_the_standby(shop: Shop, queue: Queue) -> None:
    async def read() -> None:
        with shop.sessions() as session:
            session.execute(text("SELECT 1"))
            note.delay()
            assert await reads_from_standby(session)
            session.commit()
            with session.begin():
                assert [await reads_from_standby(session) for _ in range(2)] == [True, True]

    wait(read())
    assert len(queue.bodies()) == 1
