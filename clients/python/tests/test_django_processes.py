"""The Django app under the parallel test runner, and on Lambda."""

import os
import sys
from pathlib import Path
from urllib.parse import urlsplit

from . import servers
from .project import output_of


def settings_in(folder: Path, url: str, **options: object) -> dict[str, str]:
    """Writes a settings module, and returns the variables that select it."""
    server = urlsplit(url)
    login = {"HOST": server.hostname, "PORT": server.port, "USER": server.username, "PASSWORD": server.password}
    databases = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": server.path[1:], "OPTIONS": options, **login}}
    (folder / "settings.py").write_text(
        f"DATABASES = {databases}\nINSTALLED_APPS = ['outbox_client.django']\nROOT_URLCONF = '__main__'\nSECRET_KEY = 'test'"
    )
    return {"DJANGO_SETTINGS_MODULE": "settings", "PYTHONPATH": f"{folder}:{os.environ['PYTHONPATH']}"}


MANAGE = """
import multiprocessing, django.core.management
urlpatterns = []
multiprocessing.set_start_method("fork")
django.core.management.execute_from_command_line()
"""
PARALLEL_TESTS = """
from django.db import connection
from django.test import TestCase

class First(TestCase):
    def test_the_worker_has_its_own_database(self):
        self.assertRegex(connection.connection.info.dbname, "_[12]$")

class Second(First):
    pass
"""


def test_parallel_tests_with_a_pool_each_get_their_own_database(tmp_path: Path, owner_url: str) -> None:
    (tmp_path / "shop_tests.py").write_text(PARALLEL_TESTS)
    environment = settings_in(tmp_path, owner_url, pool=True)
    try:
        output_of("timeout", "120", sys.executable, "-c", MANAGE, "test", "shop_tests", "--parallel=2", "--noinput", **environment)
    finally:
        for suffix in ("", "_1", "_2"):
            servers.execute(servers.SERVER_URL, f"DROP DATABASE IF EXISTS test_{urlsplit(owner_url).path[1:]}{suffix} WITH (FORCE)")


LAMBDA = """
import time
from unittest import mock
import serverless_wsgi
from asgiref.sync import sync_to_async
from django.core.wsgi import get_wsgi_application
from django.db import transaction
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from outbox_client.django import enqueue

slow_sqs = mock.patch("outbox_client._wake_queue._sqs_client").start().return_value
slow_sqs.send_message = lambda **_: (time.sleep(0.05), print("wake"))

@transaction.atomic
def commit():
    enqueue("orders", "t", {})
    return "done"

async def commit_later():
    yield await sync_to_async(commit)()

urlpatterns = [
    path("plain", lambda _: HttpResponse(commit())),
    path("stream", lambda _: StreamingHttpResponse(commit() for _ in range(1))),
    path("async-stream", lambda _: StreamingHttpResponse(commit_later())),
    path("error", lambda _: commit() / 0),
]
application = get_wsgi_application()
for route in urlpatterns:
    event = {"httpMethod": "GET", "path": f"/{route.pattern}", "headers": {}, "requestContext": {}, "body": ""}
    response = serverless_wsgi.handle_request(application, event, None)
    print(response["body"] if response["statusCode"] == 200 else response["statusCode"])
"""


def test_on_lambda_a_request_waits_for_its_wake_even_if_the_response_is_never_closed(tmp_path: Path, owner_url: str) -> None:
    on_lambda = {"AWS_LAMBDA_FUNCTION_NAME": "shop", "OUTBOX_WAKE_QUEUE_URL": "https://sqs.invalid/1/wake"}
    printed = output_of(sys.executable, "-c", LAMBDA, **settings_in(tmp_path, owner_url), **on_lambda)
    assert printed.split() == ["wake", "done"] * 3 + ["wake", "500"]
