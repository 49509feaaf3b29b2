"""Has Compose read compose.yaml, and runs its commands as plain processes on the servers of `make up`."""

import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from collections.abc import Callable
from contextlib import closing
from graphlib import TopologicalSorter
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import boto3

CHECKOUT = Path(__file__).resolve().parents[2]
DATABASE = urlsplit(os.environ["DATABASE_URL"])
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
# Other checks use queues of the same names in the file's own region.
REGION = "ap-northeast-3"
# Stands for the container's address. A program that listens only on 127.0.0.1 can't be reached there either.
CONTAINER = "127.0.0.2"


def read_services(folder: Path, **variables: str) -> dict[str, Any]:
    command = [os.environ["COMPOSE"], "--project-name", "outbox", "--file", "compose.yaml", "--env-file", os.devnull]
    return json.loads(subprocess.check_output([*command, "config", "--format", "json"], cwd=folder, env=variables))["services"]


def free_port() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return str(server.getsockname()[1])


def psql(statement: str) -> None:
    subprocess.run(["psql", "-Xq", DATABASE.geturl(), "-c", statement], check=True)


class FileTest(unittest.TestCase):
    def test_ports_are_published_on_the_loopback_only(self) -> None:
        services = read_services(CHECKOUT).values()
        ports = {(port.get("host_ip"), port["published"]) for service in services for port in service.get("ports", [])}
        self.assertEqual(ports, {("127.0.0.1", "5432"), ("127.0.0.1", "4566"), ("127.0.0.1", "7117")})

    def test_the_relay_signs_in_as_the_postgres_container_expects(self) -> None:
        services = read_services(CHECKOUT)
        relay, postgres = services["relay"]["environment"], services["postgres"]["environment"]
        for ours, theirs in [("NAME", "DB"), ("USER", "USER"), ("PASSWORD", "PASSWORD")]:
            self.assertEqual(relay[f"OUTBOX_DATABASE_{ours}"], postgres[f"POSTGRES_{theirs}"])
        self.assertEqual(relay["OUTBOX_DATABASE_SSLMODE"], "disable")  # It is the default only on the loopback.

    def test_a_clone_and_a_release_have_the_files_that_it_names(self) -> None:
        zips = Path(self.enterContext(tempfile.TemporaryDirectory()))
        release = zips / "release"
        for function in ["relay", "purge", "admin"]:
            (zips / f"{function}-arm64.zip").touch()
        subprocess.run([CHECKOUT / "tools/release/assemble", release, "arm64", zips], check=True)
        for folder in [CHECKOUT, release]:
            services = read_services(folder).values()
            files = [Path(volume["source"]) for service in services for volume in service.get("volumes", [])]
            files += [Path(build["context"], build["dockerfile"]) for service in services if (build := service.get("build"))]
            self.assertEqual({file.is_file() for file in files}, {True}, files)


class CommandsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.logs = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.name = f"compose_{uuid.uuid4().hex}"
        psql(f"CREATE DATABASE {self.name}")
        self.addCleanup(psql, f"DROP DATABASE {self.name} WITH (FORCE)")
        user, password = unquote(DATABASE.username or ""), unquote(DATABASE.password or "")
        self.services = read_services(CHECKOUT, POSTGRES_USER=user, POSTGRES_PASSWORD=password, CONSOLE_PORT=free_port())
        # What an argument in a container becomes here.
        self.arguments = {
            "/opt/code/localstack/.venv/bin/python": sys.executable,
            "0.0.0.0": CONTAINER,
            "7118": free_port(),
            **{volume["target"]: volume["source"] for volume in self.services["queues"]["volumes"]},
        }

    def test_each_destination_gets_its_message_and_the_console_shows_it(self) -> None:
        self.up()
        self.check_delivery("orders", "orders")
        self.check_delivery("orders-fifo", "orders.fifo")
        self.check_delivery("events", "events-subscriber")
        self.check_delivery("events-fifo", "events-subscriber.fifo")
        self.wait_for_success("relay", ["outbox", "status"])
        self.check_console()

    def up(self) -> None:
        needs = {name: service.get("depends_on", {}) for name, service in self.services.items()}
        jobs = {name for need in needs.values() for name in need if need[name]["condition"] == "service_completed_successfully"}
        for name in TopologicalSorter(needs).static_order():
            if name in ("postgres", "localstack"):
                continue
            service = self.services[name]
            process = self.start(name, service["entrypoint"] or ["outbox", *service["command"]])
            if name in jobs:
                self.assertEqual(process.wait(60), 0, self.output())
            if "healthcheck" in service:
                self.wait_for_success(name, service["healthcheck"]["test"][1:])

    def check_delivery(self, destination: str, queue: str) -> None:
        message = {"destination": destination, "message_type": "order.placed.v1", "message_group": self.name, "payload": {"id": self.name}}
        enqueue = self.start("relay", ["outbox", "enqueue", "--file", "-"])
        enqueue.communicate(json.dumps(message).encode(), timeout=60)
        self.assertEqual(enqueue.returncode, 0, self.output())
        sqs = boto3.client("sqs", REGION, endpoint_url=ENDPOINT, aws_access_key_id="test", aws_secret_access_key="test")
        self.addCleanup(sqs.close)
        url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
        self.addCleanup(sqs.delete_queue, QueueUrl=url)
        self.wait_for(lambda: self.name in str(sqs.receive_message(QueueUrl=url).get("Messages")))

    def check_console(self) -> None:
        [port] = self.services["console"]["ports"]
        address = f"127.0.0.1:{port['published']}"

        def post(path: str, body: object, headers: dict[str, str], host: str = address) -> tuple[HTTPResponse, Any]:
            with closing(HTTPConnection(CONTAINER, port["target"], timeout=60)) as connection:
                connection.request("POST", path, json.dumps(body), {"Host": host, "Origin": f"http://{host}", **headers})
                response = connection.getresponse()
                return response, json.load(response)

        token = self.wait_for(lambda: re.search(rf"http://{address}/#token=(\w+)\n", self.output()))[1]
        response, session = post("/sign-in", {"token": token}, {})
        signed_in = {"Cookie": response.headers["Set-Cookie"].split(";")[0], "Outbox-Key": session["key"]}
        request = {"command": "list"}
        self.assertEqual(len(post("/command", request, signed_in)[1]["messages"]), 4)
        self.assertEqual(post("/command", request, {})[0].status, 401)
        self.assertEqual(post("/sign-in", {"token": token}, {})[0].status, 401)
        for host in ["console", CONTAINER]:
            self.assertEqual(post("/command", request, signed_in, f"{host}:{port['target']}")[0].status, 403)

    def start(self, service: str, command: list[str]) -> subprocess.Popen[bytes]:
        command = [self.arguments.get(word, word) for word in command]
        with (self.logs / service).open("a") as log:
            process = subprocess.Popen(command, env=self.environment(service), stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def environment(self, service: str) -> dict[str, str]:
        """The service's variables, with the containers' addresses replaced by those of the local servers."""
        variables = {name: value.replace("us-east-1", REGION) for name, value in self.services[service]["environment"].items()}
        addresses = [("AWS_ENDPOINT_URL", "http://localstack:4566", ENDPOINT)]
        if "build" in self.services[service]:
            addresses += [
                ("OUTBOX_DATABASE_HOST", "postgres", str(DATABASE.hostname)),
                ("OUTBOX_DATABASE_PORT", "5432", str(DATABASE.port or 5432)),
                ("OUTBOX_DATABASE_NAME", "outbox", self.name),
            ]
        for name, inside, outside in addresses:
            self.assertEqual(variables[name], inside)
            variables[name] = outside
        return {**variables, "PATH": os.environ["PATH"], "HOME": str(self.logs)}

    def wait_for_success(self, service: str, command: list[str]) -> None:
        self.wait_for(lambda: self.start(service, command).wait(60) == 0)

    def wait_for(self, find: Callable[[], Any]) -> Any:
        deadline = time.monotonic() + 60
        while not (found := find()):
            self.assertLess(time.monotonic(), deadline, self.output())
            time.sleep(0.2)
        return found

    def output(self) -> str:
        return "".join(f"\n--- {log.name}\n{log.read_text()[-3000:]}" for log in self.logs.iterdir())
