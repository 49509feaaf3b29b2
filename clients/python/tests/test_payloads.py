"""A payload has the fields that its object has, or is refused."""

import dataclasses
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import MappingProxyType
from typing import TYPE_CHECKING, Annotated, Any, TypedDict
from uuid import UUID

import pydantic
import pytest
import sqlmodel
from pydantic import BaseModel, Field, RootModel
from sqlalchemy import orm, text

from outbox_client import Message, MessageRefused, Outbox
from outbox_client.testing import enqueued

from .clients import CLIENTS, Client, wait

if TYPE_CHECKING:
    from fractions import Fraction

AT = datetime(2030, 1, 2, tzinfo=UTC)
outbox = Outbox()


class Box(BaseModel, extra="allow"):
    it: Any


@dataclasses.dataclass
class PlainBox:
    it: Any


@pydantic.dataclasses.dataclass
class Dated:
    at: datetime = AT
    took: timedelta = timedelta(seconds=90)


class EitherName(BaseModel, populate_by_name=True):
    n_items: int = Field(default=1, alias="nItems")


class OneWay(BaseModel):
    read: int = Field(default=1, validation_alias="READ")
    written: int = Field(default=2, serialization_alias="WRITTEN")


class OwnDump(BaseModel):
    n_items: int = Field(default=1, alias="nItems")

    def model_dump(self, **options: Any) -> dict[str, Any]:
        return super().model_dump(by_alias=True, **options)


class Refund(BaseModel):
    amount_cents: int = Field(default=0, alias="amountCents")


@pydantic.dataclasses.dataclass
class Account:
    account_id: int = Field(default=1, alias="id")
    secret: str = Field(default="x", exclude=True)
    note: str = Field(default="x", exclude_if=lambda it: it == "x")


@dataclasses.dataclass
class PlainAccount:
    id: int = 1
    secret: "Annotated[str, Field(exclude=True)]" = "x"  # noqa: UP037 (applications quote too)


class Login(TypedDict):
    id: int
    secret: Annotated[str, Field(exclude=True)]


@pydantic.dataclasses.dataclass
class Visit:
    login: Login


class User(BaseModel):
    id: int = 1
    secret: str = "x"


class PrivateUser(User):
    secret: str = Field(default="x", exclude=True)


class ShyUser(User):
    secret: str = Field(default="x", exclude_if=bool)


class MaskedUser(PrivateUser):
    @pydantic.model_serializer(mode="wrap")
    def mask(self, dump: Any) -> Any:
        return dump(self) | {"secret": "***"}


class Team(BaseModel):
    users: list[User]

    @pydantic.field_serializer("users")
    def newest_first(self, users: list[User]) -> Any:
        return users[::-1]


class OwnKeys(Refund):
    @pydantic.model_serializer
    def write(self) -> Any:
        return {"amount_cents": self.amount_cents}


class TwoIds(BaseModel, serialize_by_alias=True):
    id: int = Field(default=1, alias="_id")
    public_id: int = Field(default=2, alias="id")


class Outdated(BaseModel):
    tags: list[str] = Field(default=[], deprecated=True)


@pydantic.dataclasses.dataclass(config={"serialize_by_alias": True})
class ByAlias:
    n_items: int = Field(default=1, serialization_alias="nItems")


class Invoice(sqlmodel.SQLModel, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    cents: int
    edits: int = sqlmodel.Field(default=0, sa_column_kwargs={"onupdate": text("edits + 1")})
    secret: str = sqlmodel.Field(default="x", exclude=True)


class Base(orm.MappedAsDataclass, orm.DeclarativeBase):
    pass


class MappedInvoice(Base):
    __tablename__ = "invoice"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True, init=False)
    cents: orm.Mapped[int] = orm.mapped_column(deferred=True)
    edits: orm.Mapped[int] = orm.mapped_column(default=0, onupdate=text("edits + 1"))


def body_of(owner: Any, payload: object) -> str:
    with outbox.transaction(owner):
        outbox.enqueue(owner, "orders", "t", payload)
        outbox.enqueue_many(owner, [Message("orders", "t", payload)])
    *_, one, many = enqueued(owner)
    assert one.body == many.body
    return one.body.decode()


@pytest.mark.parametrize(
    ("payload", "body"),
    [
        ({"b": (1, 2.0, None), 1: True, "a": "é"}, '{"b":[1,2.0,null],"1":true,"a":"é"}'),
        (' {"a": 1.10} ', ' {"a": 1.10} '),
        (MappingProxyType({"id": UUID(int=1)}), '{"id":"00000000-0000-0000-0000-000000000001"}'),
        (PlainBox([AT, Decimal("1.10")]), '{"it":["2030-01-02T00:00:00+00:00","1.10"]}'),
        (Dated(), '{"at":"2030-01-02T00:00:00+00:00","took":"P0DT00H01M30S"}'),
        (Box(it=Dated()), '{"it":{"at":"2030-01-02T00:00:00Z","took":"PT1M30S"}}'),
        (Box.model_validate({"it": {1: {2}}, "more": [3]}), '{"it":{"1":[2]},"more":[3]}'),
        (RootModel[list[EitherName]]([EitherName()]), '[{"n_items":1}]'),
        (OneWay(), '{"read":1,"written":2}'),
        (Refund(amountCents=500), '{"amount_cents":500}'),
        (OwnDump(), '{"nItems":1}'),
        (PrivateUser(), '{"id":1}'),
        (MaskedUser(), '{"id":1,"secret":"***"}'),
        (Team(users=[PrivateUser(), User(id=2)]), '{"users":[{"id":2,"secret":"x"},{"id":1}]}'),
        (OwnKeys(), '{"amount_cents":0}'),
        (TwoIds(), '{"_id":1,"id":2}'),
        pytest.param(Outdated(), '{"tags":[]}', marks=pytest.mark.filterwarnings("error::DeprecationWarning")),
        (Invoice(id=1, cents=5), '{"id":1,"cents":5,"edits":0}'),
    ],
)
def test_a_payload_has_the_same_bytes_as_in_version_0_3(owner: Any, payload: object, body: str) -> None:
    assert body_of(owner, payload) == body


@pytest.mark.parametrize(
    ("payload", "body"),
    [
        (ByAlias(), '{"nItems":1}'),
        (RootModel[list[User]]([ShyUser()]), '[{"id":1}]'),
        (Account(), '{"account_id":1}'),
        (PlainAccount(), '{"id":1}'),
        (pydantic.TypeAdapter(Visit).validate_python({"login": {"id": 1, "secret": "x"}}), '{"login":{"id":1}}'),
        (RootModel[list[User]]([PrivateUser()]), '[{"id":1}]'),
    ],
)
def test_aliases_and_excluded_fields_count_at_any_depth(owner: Any, payload: object, body: str) -> None:
    assert body_of(owner, payload) == body
    for box in (Box, PlainBox):
        assert body_of(owner, box(it={7: [payload]})) == '{"it":{"7":[' + body + "]}}"


def test_an_error_in_the_payloads_own_code_stays_its_own(owner: Any) -> None:
    def fail(self: Any) -> int:
        raise ValueError("mine")

    class Computed(BaseModel):
        total = pydantic.computed_field(property(fail))

    class Serialized(BaseModel):
        total: Annotated[int, pydantic.PlainSerializer(fail)] = 1

    for payload in (Computed(), Serialized()):
        with pytest.raises(ValueError, match=r"^mine$"):
            body_of(owner, payload)
    with pytest.raises(MessageRefused):
        body_of(owner, Box(it=object()))


def test_a_dataclass_may_have_an_annotation_that_only_type_checkers_know(owner: Any) -> None:
    @dataclasses.dataclass
    class Shared(PlainAccount):
        share: Fraction | None = None

    assert body_of(owner, Shared()) == '{"id":1,"share":null}'


@pytest.fixture(params=["sqlalchemy_session", "sqlalchemy_async_session"])
def shop(request: pytest.FixtureRequest, owner_url: str, owner: Any) -> Iterator[Client]:
    owner.execute("CREATE TABLE invoice (id serial, cents integer, edits integer, secret text)")
    with closing(CLIENTS[request.param](owner_url, False)) as client:
        yield client
    owner.execute("DROP TABLE invoice")


@pytest.mark.parametrize("model", [Invoice, MappedInvoice])
@pytest.mark.parametrize("box", [dict, Box])
def test_a_new_expired_or_changed_row_is_sent_whole(shop: Client, owner: Any, model: Any, box: Any) -> None:
    shop.connection.add(row := model(cents=5))
    shop.call("enqueue", "orders", "new", box(it=[row]))
    wait(shop.connection.commit())
    shop.call("enqueue", "orders", "expired", box(it=[row]))
    wait(shop.connection.commit())
    row.cents = 7
    shop.call("enqueue_many", [Message("orders", "changed", box(it=[row]))])
    wait(shop.connection.commit())
    first, changed = {"id": 1, "cents": 5, "edits": 0}, {"id": 1, "cents": 7, "edits": 1}
    assert [it.payload["it"] for it in enqueued(owner)] == [[first], [first], [changed]]


@pytest.mark.parametrize("model", [Invoice, MappedInvoice])
def test_a_row_that_is_unsaved_or_cannot_be_loaded_is_refused(shop: Client, model: Any) -> None:
    with pytest.raises(MessageRefused, match="id has no value yet"):
        shop.call("enqueue", "orders", "t", row := model(cents=5))
    shop.connection.add(row)
    with shop.connection.no_autoflush, pytest.raises(MessageRefused, match="id has no value yet"):
        shop.call("enqueue", "orders", "t", row)
    wait(shop.connection.commit())
    shop.connection.expunge(row)
    with pytest.raises(MessageRefused, match="can't be loaded"):
        shop.call("enqueue", "orders", "t", row)
