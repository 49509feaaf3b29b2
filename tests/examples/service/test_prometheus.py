"""A real Prometheus scrapes the real service, which has sent, lost and purged some messages."""

import json
import os
import re
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import botocore.session
import pytest
import yaml

EXAMPLES = Path(__file__).parents[3] / "examples/service"

# Every group, id, payload and invented destination contains this, and no metric may.
CANARY = "cafe0123"

MESSAGES = f"""
    INSERT INTO outbox.message (destination, message_type, payload, message_group, correlation_id, message_id)
    SELECT CASE WHEN i <= 21 THEN 'orders' ELSE 'invented-{CANARY}-' || i END, 'type-{CANARY}',
           CASE WHEN i = 21 THEN '' ELSE '"{CANARY}"' END, 'group-{CANARY}-' || i, 'order-{CANARY}',
           ('{CANARY}' || lpad(i::text, 24, '0'))::uuid
    FROM generate_series(1, 221) AS i
"""

OLD_MESSAGE = """
    INSERT INTO acme.message (destination, message_type, payload) VALUES ('orders', 'type', '1');
    UPDATE acme.message SET created_at = now() - interval '2 hours'
"""


@dataclass
class Stage:
    database_url: str
    service: str
    prometheus: str

    def query(self, expression: str) -> list[Any]:
        return json.loads(get(f"{self.prometheus}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"))["data"]["result"]

    def wait_for(self, expression: str) -> None:
        eventually(expression, lambda: self.query(expression))


def get(url: str) -> str:
    with urllib.request.urlopen(url, timeout=30) as response:
        return response.read().decode()


def sql(url: str, statement: str) -> str:
    return subprocess.check_output(["psql", url, "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "-c", statement], text=True)


def eventually(what: str, ask: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        try:
            if answer := ask():
                return answer
        except urllib.error.HTTPError as error:
            if error.code != 503:  # Still starting.
                raise
        time.sleep(0.1)
    raise AssertionError(f"waited two minutes for {what}")


def start(stack: ExitStack, command: list[str], env: dict[str, str], log: Path, announcement: str) -> str:
    """Starts a server on a free port, and returns the address that it logs."""
    server = subprocess.Popen(command, env=env, stderr=stack.enter_context(log.open("w")))
    stack.callback(server.wait)
    stack.callback(server.kill)

    def address() -> list[str]:
        assert server.poll() is None, log.read_text()
        lines = [line for line in log.read_text().splitlines() if announcement in line]
        return re.findall(r"127\.0\.0\.1:[1-9]\d*", "".join(lines))

    return eventually(f"the address of {command[0]}", address)[0]


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    folder = tmp_path_factory.mktemp("service")
    name = f"service_{uuid.uuid4().hex}"
    server_url = os.environ["DATABASE_URL"]
    database_url = urllib.parse.urlsplit(server_url)._replace(path=name).geturl()
    sqs = botocore.session.get_session().create_client("sqs", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
    with ExitStack() as stack:
        sql(server_url, f"CREATE DATABASE {name}")
        stack.callback(sql, server_url, f"DROP DATABASE {name} WITH (FORCE)")
        queue_url = sqs.create_queue(QueueName=name)["QueueUrl"]
        stack.callback(sqs.delete_queue, QueueUrl=queue_url)

        # The service starts with the example's ConfigMap, and gets the real queue by a reload. A destination would keep the example's
        # account, and refuse that queue.
        manifests = {manifest["kind"]: manifest for manifest in yaml.safe_load_all((EXAMPLES / "kubernetes.yaml").read_text())}
        destinations = folder / "destinations.json"
        destinations.write_text(re.sub(r"\d{12}", "0" * 12, manifests["ConfigMap"]["data"]["destinations.json"]))
        env = {key: value for key, value in os.environ.items() if not key.startswith("OUTBOX_")}
        env |= {"OUTBOX_DATABASE_URL": database_url, "OUTBOX_PURGE_DATABASE_URL": database_url}
        env |= {"OUTBOX_DESTINATIONS_FILE": str(destinations), "OUTBOX_POLL_MS": "2000"}
        subprocess.run(["outbox", "migrate"], env=env, check=True)
        service = start(stack, ["outbox", "relay", "--listen", "127.0.0.1:0"], env, folder / "relay.log", "serving /metrics")
        [container] = manifests["Deployment"]["spec"]["template"]["spec"]["containers"]
        for probe in ["livenessProbe", "readinessProbe"]:
            eventually(probe, lambda probe=probe: get(f"http://{service}{container[probe]['httpGet']['path']}"))

        # Only a service with sources has their metrics.
        with_sources = env | {"OUTBOX_SOURCES": '[{"name": "acme", "schema": "acme"}]', "OUTBOX_PURGE_DATABASE_URL": ""}
        subprocess.run(["outbox", "migrate"], env=with_sources, check=True)
        subprocess.run(["outbox", "pause", "--source", "acme", "--reason", "test"], env=with_sources, check=True)
        sql(database_url, OLD_MESSAGE)
        many = start(stack, ["outbox", "relay", "--listen", "127.0.0.1:0"], with_sources, folder / "many.log", "serving /metrics")

        config = folder / "prometheus.yaml"
        config.write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(EXAMPLES / "alerts.yaml")],
            "scrape_configs": [
                {"job_name": "outbox", "static_configs": [{"targets": [service]}]},
                {"job_name": "many", "static_configs": [{"targets": [many]}]},
            ],
        }))  # fmt: skip
        options = [f"--config.file={config}", f"--storage.tsdb.path={folder / 'data'}", "--web.listen-address=127.0.0.1:0"]
        prometheus = start(stack, ["prometheus", *options], env, folder / "prometheus.log", "Listening on")
        stage = Stage(database_url, f"http://{service}", f"http://{prometheus}")

        destinations.write_text(json.dumps({"orders": queue_url}))
        stage.wait_for("outbox_destinations_reloads_total == 1")
        sql(database_url, MESSAGES)
        stage.wait_for("outbox_published_messages_total == 20 and outbox_dead_messages_total == 1 and outbox_purges_total == 1")
        # Dead messages are counted when a run ends. That takes a minute, unless the destinations change.
        destinations.write_text(json.dumps({"orders": {"target": queue_url, "max_age": "1h"}}))
        stage.wait_for("outbox_destinations_reloads_total == 2 and outbox_dead_waiting == 1")
        stage.wait_for("outbox_unknown_destinations == 200")
        yield stage


def test_promtool_accepts_the_metrics(stage: Stage) -> None:
    subprocess.run(["promtool", "check", "metrics"], input=get(f"{stage.service}/metrics"), text=True, check=True)


def test_no_label_holds_a_group_an_id_a_payload_or_an_invented_destination(stage: Stage) -> None:
    assert CANARY not in get(f"{stage.service}/metrics")
    series = [found["metric"] for found in stage.query('{job="outbox", alertname=""}')]
    assert {label for labels in series for label in labels} == {"__name__", "job", "instance", "destination", "outcome", "le", "version"}
    assert {labels["destination"] for labels in series if "destination" in labels} == {"orders", "(unknown)"}


def test_a_scrape_makes_no_query(stage: Stage) -> None:
    sessions = """SELECT pid, query_start FROM pg_stat_activity
                  WHERE datname = current_database() AND application_name LIKE 'outbox-%' ORDER BY pid"""

    def scrapes_between_two_polls() -> bool:
        before = sql(stage.database_url, sessions)
        assert before, "the service has no session"
        for path in ["metrics", "livez", "readyz"] * 3:
            get(f"{stage.service}/{path}")
        return sql(stage.database_url, sessions) == before

    # The relay's own polls spoil some tries. A query for each scrape would spoil all of them.
    eventually("scrapes without a query", scrapes_between_two_polls)


def test_prometheus_evaluates_every_rule_and_only_the_dead_message_and_the_pause_fire(stage: Stage) -> None:
    for name in ["OutboxDeadMessages", "OutboxDeadWaiting"]:
        stage.wait_for(f'ALERTS{{alertname="{name}", alertstate="firing", job="outbox"}}')
    [group] = json.loads(get(f"{stage.prometheus}/api/v1/rules"))["data"]["groups"]
    assert [rule["name"] for rule in group["rules"] if rule["health"] == "err"] == []
    stage.wait_for('count(ALERTS) == 3 and count(ALERTS{alertname="OutboxLongPause", job="many"})')


def test_an_alert_names_its_source_and_none_with_a_single_outbox(stage: Stage) -> None:
    def named() -> dict[str, list[str]]:
        alerts = json.loads(get(f"{stage.prometheus}/api/v1/alerts"))["data"]["alerts"]
        return {alert["labels"]["alertname"]: alert["annotations"].get("sources", "").split() for alert in alerts}

    eventually("the names", lambda: named() == {"OutboxLongPause": ["acme"], "OutboxDeadMessages": [], "OutboxDeadWaiting": []})


def test_every_query_of_the_dashboard_finds_data(stage: Stage) -> None:
    for panel in json.loads((EXAMPLES / "dashboard.json").read_text())["panels"]:
        for target in panel["targets"]:
            job = "many" if "outbox_sources" in target["expr"] else "outbox"
            stage.wait_for(target["expr"].replace("$__rate_interval", "1m").replace("$namespace", ".*").replace("$job", job))
