"""Python's template, copied out of the repository and built there. Its database takes only TLS."""

import json
import shutil
import ssl
import subprocess
import sys
import tempfile
import unittest
from contextlib import closing
from pathlib import Path
from typing import Any
from uuid import uuid4

from postgres import HOST, NAME, Postgres
from stacks import CHECKOUT, PYTHON, QUEUE, client, create, emulator, new_name, todays, with_code
from steps import eventually

PASSWORD = "p@ss:w/rd?#%41 &[é]"

# Like an engine or a pool, it keeps the URL that it got at its import.
CONSUMER = """
import os
import psycopg

URL = os.environ["DATABASE_URL"]

def handler(event, context):
    with psycopg.connect(os.environ["DATABASE_URL"] if event == "latest" else URL) as connection:
        return connection.info.user
"""

# Invokes the function once a minute, with each line as the event.
RUNTIME = """
import logging, sys, time
logging.basicConfig(level=logging.DEBUG)
import main

monotonic = time.monotonic
for minute, event in enumerate(sys.stdin):
    time.monotonic = lambda: monotonic() + 60 * minute
    print(main.handler(event.strip(), None), flush=True)
"""


def copy_to(folder: Path) -> Path:
    return Path(shutil.copytree(CHECKOUT / "examples/consumer/python", folder, ignore=shutil.ignore_patterns("package")))


def for_this_machine(package: Path, folder: Path) -> Path:
    """The package's psycopg is for Lambda. The emulator's Python has its own."""
    return Path(shutil.copytree(package, folder, ignore=shutil.ignore_patterns("psycopg*-*", "psycopg", "psycopg_binary*")))


class PythonFunction(unittest.TestCase):
    folder: Path
    database: Postgres
    package: Path
    default_package: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.folder.chmod(0o755)  # Postgres may run as another user.
        cls.database = cls.enterClassContext(Postgres(cls.folder).running())
        cls.database.migrate(shutil.which("outbox"))
        cls.execute(todays("schema.sql"))

        as_copied, with_own_authority = copy_to(cls.folder / "as copied"), copy_to(cls.folder / "with own authority")
        shutil.copy(cls.database.ca_file, with_own_authority / "ca.pem")
        for folder in [as_copied, with_own_authority]:
            subprocess.run([folder / "build", CHECKOUT.name], cwd=CHECKOUT.parent, check=True)
        cls.default_package, cls.package = as_copied / "package", with_own_authority / "package"

    @classmethod
    def execute(cls, sql: str) -> None:
        with closing(cls.database.connect()) as connection:
            connection.autocommit = True
            connection.cursor().execute(sql)

    def new_login(self, password: str = PASSWORD) -> dict[str, str]:
        user = f"billing_{uuid4().hex[:8]}"
        self.execute(f"CREATE ROLE {user} LOGIN PASSWORD '{password}' IN ROLE outbox_consumer")
        self.execute(f"GRANT USAGE ON SCHEMA outbox TO {user}; GRANT ALL ON revenue TO {user}")
        return {"username": user, "password": password}

    def json_secret(self, login: dict[str, str]) -> str:
        return json.dumps({"engine": "postgres", "host": HOST, "port": self.database.port, "dbname": NAME} | login)

    def url_secret(self, login: dict[str, str], host: str = HOST, query: str = "") -> str:
        return f"postgres://{login['username']}:{login['password']}@{host}:{self.database.port}/{NAME}{query}\n"

    def start(self, secret: str, package: Path | None = None, **variables: str) -> tuple[Any, str]:
        """Returns the function's process, and its secret's ARN."""
        arn = client("secretsmanager").create_secret(Name=new_name(), SecretString=secret)["ARN"]
        folder = for_this_machine(package or self.package, self.folder / new_name())
        (folder / "consumer.py").write_text(CONSUMER, "utf-8")
        aws = {"AWS_DEFAULT_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        environment = emulator().environment() | aws | {"DATABASE_URL_SECRET_ARN": arn} | variables
        pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return self.enterContext(subprocess.Popen([sys.executable, "-c", RUNTIME], cwd=folder, env=environment, text=True, **pipes)), arn

    def invoke(self, function: Any, event: str = "first") -> str:
        print(event, file=function.stdin, flush=True)
        return function.stdout.readline().strip() or self.fail(function.stderr.read())

    def failure_of(self, secret: str, package: Path | None = None) -> str:
        function, _ = self.start(secret, package)
        printed, log = function.communicate("first\n", timeout=120)
        self.assertEqual((printed, function.returncode), ("", 1))
        return log

    def test_the_deployed_function_bills_an_order_with_a_secret_that_rds_manages(self) -> None:
        """Such a secret has only the login."""
        secret = client("secretsmanager").create_secret(Name=new_name(), SecretString=json.dumps(self.new_login()))["ARN"]
        queue = create(todays(QUEUE), Fifo="true", AlarmTopicArn="none").outputs()
        database = {"DatabaseHost": HOST, "DatabasePort": str(self.database.port), "DatabaseName": NAME}
        template = with_code(todays(PYTHON), for_this_machine(self.package, self.folder / new_name()))
        create(template, QueueArn=queue["QueueArn"], DatabaseUrlSecretArn=secret, **database)

        values = {"message_id": str(uuid4()), "message_type": "order.placed.v1"}
        client("sqs").send_message(
            QueueUrl=queue["QueueUrl"],
            MessageBody='{"customer": "ada", "cents": 30}',
            MessageAttributes={name: {"DataType": "String", "StringValue": value} for name, value in values.items()},
            MessageGroupId="ada",
            MessageDeduplicationId="1",
        )
        [row] = eventually("the order is billed", 120, lambda: self.database.query("TABLE revenue"))
        self.assertEqual(row, ["ada", 1, 30])

    def test_a_kept_url_follows_the_rotation_of_a_json_secret(self) -> None:
        login = self.new_login()
        function, arn = self.start(self.json_secret(login))
        self.assertEqual(self.invoke(function), login["username"])

        self.execute(f"ALTER ROLE {login['username']} PASSWORD 'rotated-p@ss'")
        for rotated in [login | {"password": "rotated-p@ss"}, self.new_login()]:  # One user, and then alternating users.
            client("secretsmanager").put_secret_value(SecretId=arn, SecretString=self.json_secret(rotated))
            self.assertEqual(self.invoke(function), rotated["username"])
        self.assertNotIn("p@ss", function.communicate()[1])

    def test_a_url_follows_its_secret(self) -> None:
        old, new = self.new_login("old-password"), self.new_login("new-password")
        function, arn = self.start(self.url_secret(old, query="?sslmode=require"))
        self.assertEqual(self.invoke(function, "latest"), old["username"])
        client("secretsmanager").put_secret_value(SecretId=arn, SecretString=self.url_secret(new))
        self.assertEqual(self.invoke(function, "latest"), new["username"])
        self.assertNotIn("-password", function.communicate()[1])

    def test_the_stacks_host_replaces_the_secrets(self) -> None:
        login = self.new_login()
        function, _ = self.start(self.json_secret(login | {"host": "127.0.0.1"}), DATABASE_HOST=HOST, DATABASE_PORT="", DATABASE_NAME="")
        self.assertEqual(self.invoke(function), login["username"])

    def test_a_secret_without_a_host_names_the_parameter_and_not_the_password(self) -> None:
        log = self.failure_of(json.dumps(self.new_login()))
        self.assertIn("DatabaseHost", log)
        self.assertNotIn("p@ss", log)

    def test_a_certificate_of_an_unknown_authority_is_refused(self) -> None:
        login = self.new_login("secret")
        for secret in [self.json_secret(login), self.url_secret(login), self.url_secret(login, query="?sslmode=prefer")]:
            self.assertIn("certificate verify failed", self.failure_of(secret, self.default_package))

    def test_a_certificate_of_another_host_is_refused(self) -> None:
        login = self.new_login("secret")
        for secret in [self.json_secret(login | {"host": "127.0.0.1"}), self.url_secret(login, "127.0.0.1", "?sslmode=require")]:
            self.assertIn("does not match host name", self.failure_of(secret))

    def test_the_package_is_for_lambda_and_trusts_rds_its_proxy_and_public_authorities(self) -> None:
        for name in ["outbox_client/sql/receive_for.sql", "psycopg_binary/pq.cpython-315-aarch64-linux-gnu.so"]:
            self.assertTrue((self.default_package / name).is_file(), name)
        authorities = str(ssl.create_default_context(cafile=self.default_package / "ca.pem").get_ca_certs())
        for name in ["Amazon RDS eu-west-1 Root CA RSA2048 G1", "Amazon Root CA 1", "ISRG Root X1"]:
            self.assertIn(name, authorities)

    def test_a_copy_asks_for_the_clone(self) -> None:
        built = subprocess.run([self.package.with_name("build")], capture_output=True, text=True)
        self.assertEqual(built.returncode, 2)
        self.assertIn("./build CLONE", built.stderr)
