"""`deploy --database URL` with the hosts of providers, which no test may contact. So DNS and the program outbox are scripted here.

tests/e2e runs the real program against a real Postgres and pooler.
"""

import json
import os
import shlex
import socket
import ssl
from pathlib import Path
from unittest.mock import patch

from moto_account import Account, arn
from test_deploy import INFRA, QUEUE
from test_deploy_database import SET, Case

PASSWORD = "s3cret 'ü\\@:/"
REST = f"--destination orders={QUEUE} --producer shop --alarm-email ops@example.com --yes"
NEON = "ep-cool-darkness-123456.c-2.eu-central-1.aws.neon.tech"
ON_NEON = f"--database 'postgresql://owner@{NEON.replace('.', '-pooler.', 1)}/neondb?sslmode=require&channel_binding=require' {REST}"
SUPABASE = "aws-1-eu-west-1.pooler.supabase.com"
ON_SUPABASE = f"--database 'postgresql://postgres.abcdef:[YOUR-PASSWORD]@{SUPABASE}:6543/postgres' {REST}"
PLANETSCALE = ["abc-useast1-1.horizon.psdb.cloud", "aws-eu-west-1-1.pg.psdb.cloud"]
ON_PLANETSCALE = f"--database 'postgresql://postgres.main1@{PLANETSCALE[1]}:5432/postgres?sslmode=verify-full&sslrootcert=system' {REST}"
AUTHORITIES = (INFRA.parent / "shared/outbox-runtime/roots/amazon.pem").read_text()
TRIAL = """#!/bin/sh
case $1 in
    migrate)
        OUTBOX_WORDS=$* /usr/bin/env >"$0.settings"
        case $* in *shpo*) echo '{"obstacles": ["the login shpo does not exist"]}'; exit 1;; esac
        test ! -e "$0.refuses" && echo '{"obstacles": []}' || /bin/cat "$0.refuses" >&2; exit 1;;
    doctor) echo '{"findings": [{"subject": "database", "severity": "ok", "advice": "PostgreSQL 17.5"}]}'; exit 1;;
esac
"""


class Urls(Case):
    def setUp(self) -> None:
        super().setUp()
        self.outbox.write_text(TRIAL + self.outbox.read_text().partition("\n")[2])
        self.enterContext(patch.dict(os.environ, OUTBOX_DATABASE_PASSWORD=PASSWORD))
        self.addresses = {NEON: "3.3.3.3", SUPABASE: "3.3.3.4", "db.internal": "10.0.0.9"} | dict.fromkeys(PLANETSCALE, "3.3.3.5")
        self.enterContext(patch("outbox_deploy.public_database.socket", AF_INET=socket.AF_INET, getaddrinfo=self.resolve))
        self.ca_file = self.folder / "ca.crt"
        self.ca_file.write_text(AUTHORITIES)
        self.with_ca = f"--ca-file '{self.ca_file}'"

    def resolve(self, host: str, *_: object) -> list[tuple[object, ...]]:
        if host not in self.addresses:
            raise socket.gaierror
        return [(0, 0, 0, "", (self.addresses[host], 0))]

    def tried(self, name: str) -> str:
        return dict(line.partition("=")[::2] for line in Path(f"{self.outbox}.settings").read_text().splitlines())[f"OUTBOX_{name}"]

    def test_neon_is_reached_directly_and_only_secrets_manager_gets_the_password(self) -> None:
        output = self.deploys(ON_NEON)
        self.has(DatabaseHost=NEON, DatabaseName="neondb", DatabaseAuth="secret", DatabaseTrust="public", SubnetIds="")
        self.has(MigrationSecretArn=arn("secretsmanager", "secret:OwnerSecret"), MigrationSessionPooler="false", SessionPooler="true")
        self.assertEqual([self.tried(f"DATABASE_{name}") for name in ("HOST", "USER", "PASSWORD")], [NEON, "owner", PASSWORD])
        self.assertEqual(self.aws.secret("OwnerSecret"), {"username": "owner", "host": NEON, "password": PASSWORD})
        self.assertEqual([operation for operation, request in self.aws.requests if "s3cret" in str(request)], ["PutSecretValue"])
        self.assertNotIn("s3cret", output + self.config.read_text())
        self.assertRegex(output, "(?s)is in eu-central-1.*scaling to zero")

    def test_on_neon_the_plan_prices_staying_awake_and_recommends_pausing(self) -> None:
        asked = ON_NEON.removesuffix("--yes")
        self.stops(f"{asked} --setup fast", "costs $19.3", "end on day 17", "$1.20  secrets")
        plan = self.deploys(asked, typed="\ny\n").partition("Which setup?")[2]
        self.assertRegex(plan, r"(?s)While idle.*\$2\.\d\d.*every five minutes.*day 17")
        self.has(DatabasePauses="true")

    def test_the_offer_says_that_supabase_does_not_pause(self) -> None:
        self.stops(f"{ON_SUPABASE.removesuffix('--yes')} {self.with_ca}", "saves nothing on Supabase", "[fast]", typed="")

    def test_an_existing_stack_is_offered_the_session_pooler_once(self) -> None:
        asked = ON_NEON.removesuffix("--yes")
        self.deploys(f"{ON_NEON} {SET} SessionPooler=false")
        self.config.unlink()
        self.assertIn(f"{SET} SessionPooler=true", self.deploys(ON_NEON))
        self.assertIn("Set it?", self.deploys(asked, typed="n\n"))
        self.assertNotIn("Set it?", self.deploys(asked, typed=""))
        self.has(SessionPooler="false")
        self.config.unlink()
        self.deploys(asked, typed="y\ny\n")
        self.has(SessionPooler="true")

    def test_only_a_known_host_in_session_mode_gets_the_session_pooler(self) -> None:
        in_transactions = f"{ON_SUPABASE} {self.with_ca} {SET} DatabasePort=6543"
        self.stops(f"{in_transactions} SessionPooler=true", "pooler in transaction mode")
        for line, value in [
            (f"{ON_SUPABASE} {self.with_ca}", "true"),
            (in_transactions, "false"),
            (f"{ON_NEON} {SET} Sources='TABLE tenant'", "false"),
            (f"--database postgres://owner@db.internal/shop {REST}", "false"),
        ]:
            self.deploys(line)
            self.has(SessionPooler=value)
            self.config.unlink()
            del self.aws.stacks["outbox"]

    def test_a_second_supabase_project_takes_the_stack_over_only_on_purpose(self) -> None:
        first = f"{ON_SUPABASE} {self.with_ca}"
        second = first.replace("abcdef", "second")
        self.aws.migration_error = "it stays unfinished"
        self.fails(first)
        self.stops(second, "is set up for the project abcdef", "--stack-name")
        self.aws.migration_error = ""
        self.deploys(first)
        self.stops(second, "is set up for the project abcdef")
        relay, admin = (self.aws.add_secret(role, json.dumps({"username": f"{role}.second"})) for role in ("relay", "admin"))
        older = self.as_written_by_hand()
        self.deploys(f"{second} {SET} RelaySecretArn={relay} AdminSecretArn={admin}")
        self.changes_nothing(second)
        with patch.object(self.aws, "denied", {"GetSecretValue"}):
            self.stops(first, "whether the stack outbox serves the project abcdef")
        self.config.write_text(older)
        self.stops(first, "is set up for the project second", str(self.config))

    def test_later_runs_use_the_stored_password_and_store_a_new_one(self) -> None:
        self.deploys(ON_NEON)
        del os.environ["OUTBOX_DATABASE_PASSWORD"]
        self.changes_nothing(ON_NEON)
        self.assertEqual(self.tried("DATABASE_PASSWORD"), PASSWORD)
        other = ON_NEON.replace("-pooler.c-2.eu-central-1.aws.neon.tech", ".example.com")
        self.stops(other, f"is set up for the DatabaseHost {NEON}")
        self.stops(f"{other} {SET} DatabaseHost={SUPABASE}", "password of owner is needed")
        os.environ["PGPASSWORD"] = "rotated"
        self.deploys(ON_NEON)
        self.assertEqual((self.aws.writes, self.aws.secret("OwnerSecret")["password"]), (["PutSecretValue"], "rotated"))

    def test_another_machine_keeps_a_default_that_was_chosen(self) -> None:
        for line, name, value in [(ON_NEON, "DatabaseTrust", "rds"), (f"{ON_SUPABASE} {self.with_ca}", "MigrationSessionPooler", "false")]:
            self.aws = Account()
            for options in (f"{SET} {name}={value}", ""):
                self.deploys(f"{line} {options}")
                self.has(**{name: value})
                self.config.unlink()

    def test_keeping_the_code_needs_neither_the_password_nor_the_program(self) -> None:
        self.deploys(ON_NEON)
        del os.environ["OUTBOX_DATABASE_PASSWORD"]
        self.outbox.unlink()
        self.stops(f"{ON_NEON.replace('neondb', 'other')} --keep-code", "is set up for the DatabaseName neondb")
        self.assertTrue(self.run_command(f"{ON_NEON} --keep-code {SET} MemorySize=512")[0])
        self.assertIn("Not checked: the connection", self.run_command(f"{ON_NEON} --keep-code --producer web")[1])
        self.has(MemorySize="512", ProducerDatabaseUsers="shop,web")

    def test_keeping_the_code_stores_a_new_password_or_says_that_it_does_not(self) -> None:
        self.deploys(ON_NEON)
        os.environ["OUTBOX_DATABASE_PASSWORD"] = "rotated"
        keep = f"--database postgres://owner@{NEON}/neondb --keep-code --yes"
        self.assertIn("The stored password stays", self.deploys(f"{keep} {SET} MemorySize=512"))
        self.deploys(keep)
        self.assertEqual(self.aws.secret("OwnerSecret")["password"], "rotated")

    def test_a_terminal_asks_for_the_password(self) -> None:
        del os.environ["OUTBOX_DATABASE_PASSWORD"]
        self.stops(ON_NEON, "password of owner is needed", "OUTBOX_DATABASE_PASSWORD")
        with patch("outbox_deploy.owner.getpass", return_value="typed"):
            self.deploys(ON_NEON, typed="")
        self.assertEqual(self.aws.secret("OwnerSecret")["password"], "typed")

    def test_a_secret_of_the_user_is_tried_and_never_written(self) -> None:
        secret = self.aws.add_secret("ours", json.dumps({"username": "migrator", "password": "theirs"}))
        self.deploys(f"{ON_NEON} {SET} MigrationSecretArn={secret}")
        self.assertEqual((self.tried("DATABASE_USER"), self.tried("DATABASE_PASSWORD")), ("migrator", "theirs"))
        self.assertNotIn("PutSecretValue", self.aws.writes)

    def test_supabase_gets_the_session_port_its_user_names_and_a_layer(self) -> None:
        self.stops(ON_SUPABASE, "its own certificate authority", "--ca-file")
        self.deploys(f"{ON_SUPABASE} {self.with_ca}")
        self.has(DatabasePort="5432", MigrationSessionPooler="true", Layers=arn("lambda", "layer:outbox-database-ca:1"))
        self.assertRegex(self.parameters()["DatabaseCaFile"], r"^/opt/database-ca-\w+\.pem$")
        self.assertRegex(self.aws.secret("RelaySecret")["username"], r"^outbox_relay_\w+\.abcdef$")
        self.changes_nothing(f"{ON_SUPABASE} {self.with_ca}")
        self.stops(ON_SUPABASE, "needs the certificate authority on this machine")
        del os.environ["OUTBOX_DATABASE_PASSWORD"]
        self.changes_nothing(ON_SUPABASE)
        self.stops(f"{ON_SUPABASE} {SET} Layers={self.layer('other', '')}", "No layer has the DatabaseCaFile", "Or pass --ca-file")

    def test_only_the_logins_of_a_known_gateway_get_the_end_of_the_urls_user(self) -> None:
        self.addresses["psdb.cloud.example.com"] = "3.3.3.6"
        for host, end in [*((host, r"\.main1") for host in PLANETSCALE), ("psdb.cloud.example.com", "")]:
            self.aws = Account()
            self.config.unlink(missing_ok=True)
            line = f"--database postgres://postgres.main1@{host}/postgres {REST}"
            self.deploys(line)
            for role in ("Relay", "Admin"):
                self.assertRegex(self.aws.secret(f"{role}Secret")["username"], rf"^outbox_{role.lower()}_\w+{end}$")
            self.has(DatabaseTrust="public", MigrationSessionPooler="false")
            self.changes_nothing(line)

    def test_a_second_planetscale_branch_does_not_take_the_stack_over(self) -> None:
        self.deploys(ON_PLANETSCALE)
        self.stops(ON_PLANETSCALE.replace("main1", "staging2"), "is set up for the branch main1", "--stack-name")

    def test_a_login_without_the_branch_stops_the_deploy_until_its_secret_is_corrected(self) -> None:
        with patch("outbox_deploy.providers.GATEWAYS", {}):
            self.deploys(ON_PLANETSCALE)
        for role in ("Relay", "Admin"):
            secret = self.aws.secret(f"{role}Secret")
            self.stops(ON_PLANETSCALE, f"would refuse the login {secret['username']}", f"to {secret['username']}.main1")
            corrected = json.dumps(secret | {"username": f"{secret['username']}.main1"})
            self.aws.call("secretsmanager", "PutSecretValue", SecretId=f"{role}Secret", SecretString=corrected)
        self.changes_nothing(ON_PLANETSCALE)

    def test_an_authority_is_read_as_people_save_it_and_a_new_one_replaces_the_layer(self) -> None:
        line = f"{ON_SUPABASE} {self.with_ca}"
        self.deploys(line)
        with_key = f"{AUTHORITIES}-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
        self.ca_file.write_text(with_key, encoding="utf-16", newline="\r\n")
        self.changes_nothing(line)
        first = "-----BEGIN" + AUTHORITIES.split("-----BEGIN")[1].partition("-----END")[0] + "-----END CERTIFICATE-----"
        self.ca_file.write_bytes(ssl.PEM_cert_to_DER_cert(first))
        self.deploys(line)
        self.has(Layers=arn("lambda", "layer:outbox-database-ca:2"))
        for text in ("", "<html>", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"):
            self.ca_file.write_text(text)
            self.stops(line, "has no valid certificate")

    def test_obstacles_in_the_url(self) -> None:
        for url, cause, cure in [
            ("postgres://postgres@db.abcdef.supabase.co/postgres", "no IPv4 address", "Session pooler"),
            (f"postgres://postgres@{SUPABASE}/postgres", "needs the project", "postgres.PROJECT_REF"),
            (f"postgres://postgres@{PLANETSCALE[0]}/postgres", "needs the branch", "postgres.BRANCH_ID"),
            (f"postgres://owner@{NEON}", "--database", "OWNER@HOST:PORT/DATABASE"),
            (f"postgres://{NEON}/shop", "--database", "OWNER@HOST:PORT/DATABASE"),
            (f"postgres://owner@{NEON}:port/shop", "--database", "OWNER@HOST:PORT/DATABASE"),
            (f"postgres://owner@{NEON}/shop%3Bpwd=x", "--database", "OWNER@HOST:PORT/DATABASE"),
            (f"postgres://owner@{NEON}/shop?sslmode=disable", "need TLS", "remove sslmode"),
            (f"postgres://owner@{NEON}/shop?host=other", "option host", "OWNER@HOST:PORT/DATABASE"),
        ]:
            with self.subTest(url):
                self.stops(f"--database {url} {REST} {self.with_ca}", cause, cure)

    def test_a_password_in_the_arguments_is_refused_and_not_shown(self) -> None:
        for words in (
            "--database postgres://owner:s3cret@db/shop",
            "--database postgres://owner:s3cret/#?@db/shop",
            "--database postgres://owner@db/shop?password=s3cret",
            "--database postgres://owner@server:s3cret@db/shop",
            "--database=postgresql+asyncpg://owner:s3cret@db/shop",
            "--database shop-db postgres://owner:s3cret@db/shop",
            "postgres://owner:s3cret@db/shop",
        ):
            with self.subTest(words):
                self.stops(words, "leave the password out")
                self.assertNotIn("s3cret", self.run_command(words)[1])

    def test_a_secret_in_the_place_of_a_name_is_refused_and_not_shown(self) -> None:
        for words in ("""--producer '{"user":"app","pw":"s3cret"}'""", "--parameter-overrides Schema=app:s3cret@db"):
            with self.subTest(words):
                self.stops(f"--database postgres://owner@{NEON}/shop {REST} {words}", "may hold a password")
                self.assertNotIn("s3cret", self.run_command(f"--database postgres://owner@{NEON}/shop {REST} {words}")[1])

    def test_pgport_needs_a_port_in_the_url(self) -> None:
        with patch.dict(os.environ, PGPORT="5433"):
            self.stops(f"--database postgres://owner@{NEON}/shop {REST}", "PGPORT names another")

    def test_a_failed_trial_creates_nothing(self) -> None:
        Path(f"{self.outbox}.refuses").write_text("outbox: Tenant or user not found")
        self.stops(f"{ON_SUPABASE} {self.with_ca}", "A trial from this machine failed: Tenant or user not found", "isn't paused")

    def test_the_logins_and_rights_are_checked_before_anything_is_created(self) -> None:
        self.stops(f"{ON_NEON} --producer shpo", "The migration would fail", "The login shpo does not exist")
        self.assertNotIn("Only the migration can see", self.deploys(f"{ON_NEON} --consumer billing"))
        self.assertIn("--for-deploy --new-logins --producer=shop --consumer=billing", self.tried("WORDS"))
        self.changes_nothing(ON_NEON)
        self.assertNotIn("--new-logins", self.tried("WORDS"))

    def test_a_url_and_a_password_are_taken_as_people_paste_them(self) -> None:
        os.environ["OUTBOX_DATABASE_PASSWORD"] = f"{PASSWORD}\r\n"
        self.deploys(ON_NEON)
        self.assertEqual(self.aws.secret("OwnerSecret")["password"], PASSWORD)
        url = f"postgresql://owner@{NEON}/neondb?sslmode=require"
        for pasted in (f"psql '{url}'", f'"{url}"\n', f"DATABASE_URL={url}", f"export DIRECT_URL='{url}'"):
            with self.subTest(pasted):
                self.changes_nothing(f"--database {shlex.quote(pasted)}")

    def test_a_stray_argument_is_not_shown(self) -> None:
        for words in ("--password=s3cret", "-ps3cret", "PGPASSWORD=s3cret", "s3cret"):
            with self.subTest(words):
                self.stops(f"{ON_NEON} {words}", "option")
                self.assertNotIn("s3cret", self.run_command(f"{ON_NEON} {words}")[1])

    def test_a_private_address_is_named(self) -> None:
        self.stops(f"--database postgres://owner@db.internal/shop {REST.removesuffix('--yes')}", "has the private address 10.0.0.9")

    def test_subnets_need_a_route_to_a_public_database(self) -> None:
        self.stops(f"{ON_NEON} {SET} SubnetIds=subnet-dba", "no route to the internet from subnet-dba")
        self.deploys(f"{ON_NEON} {SET} SubnetIds=subnet-appa")
