"""The Django app with django-tenants, set up as docs/many-outboxes/tenants.md says."""

import os
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from .project import Project
from .test_guides import blocks, follow, page

SETTINGS = """
DATABASE_ROUTERS = ["django_tenants.routers.TenantSyncRouter"]
TENANT_MODEL, TENANT_DOMAIN_MODEL = "customers.Client", "customers.Domain"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SHARED_APPS, TENANT_APPS = ["django_tenants", "customers"], ["django.contrib.contenttypes"]
INSTALLED_APPS = SHARED_APPS + TENANT_APPS
"""
MODELS = """
from django_tenants.models import DomainMixin, TenantMixin

class Client(TenantMixin):
    auto_drop_schema = True

class Domain(DomainMixin):
    pass
"""
HELPERS = """
import django
django.setup()
from customers.models import Client
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction
from django_tenants.utils import schema_context
from outbox_client import django as outbox, install_sql, message_id_for

def column(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)
        return [row[0] for row in cursor.fetchall()]

def payloads(schema):
    return column(f"SELECT payload::json ->> 'of' FROM {schema}.message ORDER BY id")

def set_aside():
    schemas = column("SELECT nspname FROM pg_namespace WHERE nspname ~ '_deleted_' ORDER BY oid")
    assert all(column(f"SELECT {schema}.schema_version()") for schema in schemas)  # Fails if one is not usable under its new name.
    return [payloads(schema) for schema in schemas]

def order(name, owner, number=1):
    with schema_context(name), transaction.atomic():
        outbox.enqueue("orders", "placed", {"of": owner}, message_id=message_id_for("placed", number))

def create(name, owner, number=1):
    tenant = Client.objects.create(schema_name=name)
    order(name, owner, number)
    return tenant
"""
LIVES = """
create("acme", "first").delete()
assert payloads("acme_outbox") == ["first"]
create("acme", "second").save()
assert (payloads("acme_outbox"), set_aside()) == (["second"], [["first"]])

settings.TENANT_CREATION_FAKES_MIGRATIONS, settings.TENANT_BASE_SCHEMA = True, "acme"
with transaction.atomic():
    create("sandbox", "from the base")
assert payloads("sandbox_outbox") == ["from the base"]

Client.objects.filter(schema_name="sandbox").delete()
domain = {"domain_domain": "sandbox.example.com", "domain_is_primary": "True"}
call_command("clone_tenant", clone_from="acme", clone_tenant_fields="yes", schema_name="sandbox", **domain)
order("sandbox", "by the command")
assert payloads("sandbox_outbox") == ["by the command"]

Client.objects.get(schema_name="sandbox").delete()
call_command("rename_schema", rename_from="acme", rename_to="sandbox")
order("sandbox", "renamed", 2)
assert payloads("sandbox_outbox") == ["second", "renamed"]
assert set_aside() == [["first"], ["from the base"], ["by the command"]]
"""
OUTBOXES_THAT_STAY = """
connection.cursor().execute(install_sql(schema="prepared_outbox"))
prepared = create("prepared", "first")
prepared.auto_drop_schema = False
prepared.delete()
create("prepared", "in the schema that was kept", 2)
assert payloads("prepared_outbox") == ["first", "in the schema that was kept"]

settings.OUTBOX_SCHEMA = lambda connection: connection.schema_name.partition("_")[0] + "_outbox"
create("prepared_too", "shares it", 3)
call_command("rename_schema", rename_from="prepared_too", rename_to="other")
assert (len(payloads("prepared_outbox")), set_aside()) == (3, [])
"""


@pytest.fixture
def project(tmp_path: Path, empty_url: str) -> Project:
    server = urlsplit(empty_url)
    login = {"HOST": server.hostname, "PORT": server.port, "USER": server.username, "PASSWORD": server.password}
    databases = {"default": {"ENGINE": "django_tenants.postgresql_backend", "NAME": server.path[1:], **login}}
    for path, text in {
        "config/settings.py": f"DATABASES = {databases}{SETTINGS}",
        "customers/models.py": MODELS,
        "manage.py": "import django.core.management\ndjango.core.management.execute_from_command_line()",
    }.items():
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text(text)
    project = Project(tmp_path)
    # The tests' own environment has the packages already.
    project.environment = os.environ | {"DJANGO_SETTINGS_MODULE": "config.settings", "DATABASE_URL": empty_url}
    project.run("python manage.py makemigrations customers")
    follow(project, blocks(section()))
    return project


def section() -> str:
    return page("many-outboxes/tenants.md").split("\n## django-tenants\n")[1]


def test_each_new_cloned_or_renamed_tenant_has_its_own_outbox_and_none_is_dropped(project: Project) -> None:
    project.python(HELPERS + LIVES)
    commands = dict(blocks(section()))["sh"]
    assert project.run(f"{commands}outbox --source sandbox list").count("placed") == 2


def test_a_prepared_kept_or_shared_outbox_stays_in_place(project: Project) -> None:
    project.python(HELPERS + OUTBOXES_THAT_STAY)
