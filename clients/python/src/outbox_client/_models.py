"""Turns dataclasses and Pydantic models into dicts, with every field but the excluded ones."""

import dataclasses
import sys
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, get_type_hints

from ._errors import NotJson
from ._rows import load_row

_COLLECTIONS = (list, tuple, set, frozenset, deque)
_SCALARS = (str, int, float, type(None))


@dataclasses.dataclass(frozen=True)
class _Field:
    name: str
    alias: str | None = None
    is_excluded: bool = False
    exclude_if: Any = None


def dump_dataclass(value: Any) -> dict[str, object]:
    """Leaves the fields' values to the caller, which writes times and decimals in another form than Pydantic does."""
    fields = [field for field in _fields_of(value.__class__) if not field.is_excluded]
    load_row(value, [field.name for field in fields])
    members = {field.name: getattr(value, field.name) for field in fields}
    fields = [field for field in fields if not (field.exclude_if and field.exclude_if(members[field.name]))]
    if _has_excluded_key(value.__class__):
        # A TypedDict is a plain dict at run time, so only Pydantic can find its excluded keys.
        _load_rows(value)
        return dict(_corrected(value, value.__pydantic_serializer__.to_python(value, mode="json")))
    uses_aliases = _config_of(value.__class__).get("serialize_by_alias")
    dumped = {field.alias if uses_aliases and field.alias else field.name: members[field.name] for field in fields}
    if _config_of(value.__class__).get("extra") == "allow":
        declared = {field.name for field in dataclasses.fields(value)}
        dumped |= {name: it for name, it in getattr(value, "__dict__", {}).items() if name not in declared and not name.startswith("_")}
    return dumped


def dump_model(model: Any) -> object:
    _load_rows(model)
    try:
        dumped = model.model_dump(mode="json")
    except ValueError as error:
        if type(error).__name__ != "PydanticSerializationError" and not isinstance(error, UnicodeError):
            raise
        if error.__cause__:  # The application's own serializer raised it.
            raise error.__cause__ from None
        raise NotJson(str(error)) from None
    return _corrected(model, dumped)


def _load_rows(model: object) -> None:
    waiting: list[Any] = [model] if "sqlalchemy.orm" in sys.modules else []
    seen = {}  # It keeps the objects alive, so that their ids stay unique.
    while waiting:
        value = waiting.pop()
        if isinstance(value, _SCALARS) or id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, (Mapping, *_COLLECTIONS)):
            waiting += value.values() if isinstance(value, Mapping) else value
        elif fields := _fields_of(value.__class__):
            names = [field.name for field in fields if not field.is_excluded]
            load_row(value, names)
            if "sqlmodel" in sys.modules:  # A computed field may return a row too.
                names += getattr(value.__class__, "model_computed_fields", ())
            waiting += [_member(value, name) for name in names]
        if hasattr(value.__class__, "model_extra"):
            waiting.append(getattr(value, "__pydantic_extra__", None))


def _corrected(value: Any, dumped: Any) -> Any:
    """Applies each object's own exclusions to Pydantic's output. Pydantic goes by the declared class, not by a subclass."""
    if isinstance(dumped, _SCALARS):
        return dumped
    if getattr(value.__class__, "__pydantic_root_model__", False):
        return _corrected(value.root, dumped)
    if isinstance(dumped, list) and isinstance(value, _COLLECTIONS) and len(value) == len(dumped):
        return list(map(_corrected, value, dumped, strict=True))
    if not isinstance(dumped, dict):
        return dumped
    if isinstance(value, Mapping):
        by_position = dict(zip(dumped, value.values(), strict=True)) if len(value) == len(dumped) else {}
        return {key: _corrected(value.get(key, by_position.get(key)), it) for key, it in dumped.items()}
    return _corrected_fields(value, dumped)


def _corrected_fields(value: Any, dumped: dict[str, Any]) -> dict[str, Any]:
    by_name, by_alias = _field_indexes(value.__class__)
    # One field's alias may be another's name, so find out which of the two Pydantic wrote.
    has_aliases = _config_of(value.__class__).get("serialize_by_alias") or any(key in by_alias and key not in by_name for key in dumped)
    fields = by_name | by_alias if has_aliases else by_name
    corrected = {}
    for key, it in dumped.items():
        field = fields.get(key) or _Field(key)
        if not _is_left_out(value, field, key):
            is_final = isinstance(it, _SCALARS) or _has_own_serializer(value, field.name)
            corrected[key] = it if is_final else _corrected(_member(value, field.name), it)
    return corrected


def _is_left_out(value: Any, field: _Field, key: str) -> bool:
    if not field.is_excluded and not (field.exclude_if and field.exclude_if(_member(value, field.name))):
        return False
    # A model may write something else under that key, such as a masked value.
    return not (hasattr(value, "model_dump") and key in value.model_dump(mode="json"))


def _has_own_serializer(value: object, name: str) -> bool:
    """Whether the application writes the field in a shape of its own."""
    decorators = getattr(value.__class__, "__pydantic_decorators__", None)
    return decorators is not None and any(
        it.info.mode == "plain" and name in it.info.fields for it in decorators.field_serializers.values()
    )


def _member(value: object, name: str) -> Any:
    """Prefers the stored value, because reading a deprecated field gives a warning."""
    stored = getattr(value, "__dict__", {})
    return stored[name] if name in stored else getattr(value, str(name), None)


@lru_cache(maxsize=1024)
def _field_indexes(model: Any) -> tuple[dict[str, _Field], dict[str, _Field]]:
    """Returns the fields by name and by alias."""
    computed = [_Field(name, info.alias) for name, info in getattr(model, "model_computed_fields", {}).items()]
    fields = [*_fields_of(model), *computed]
    return {field.name: field for field in fields}, {field.alias: field for field in fields if field.alias}


@lru_cache(maxsize=1024)
def _fields_of(model: Any) -> list[_Field]:
    if dataclasses.is_dataclass(model):
        known = getattr(model, "__pydantic_fields__", {})
        infos = {field.name: known.get(field.name) or _declared_info(model, field) for field in dataclasses.fields(model)}
    else:
        infos = getattr(model, "model_fields", {})
    return [
        _Field(name, info.serialization_alias, info.exclude is True, getattr(info, "exclude_if", None))
        if hasattr(info, "serialization_alias")
        else _Field(name)
        for name, info in infos.items()
    ]


def _declared_info(model: Any, field: dataclasses.Field[Any]) -> Any:
    """Finds a Pydantic `Field(...)` in a plain dataclass."""
    hint = field.type
    if isinstance(hint, str) and "pydantic" in sys.modules:
        # Not by `__annotations__`, which can raise NameError since Python 3.14. Subclasses share the field of the class that declares it.
        owner = next(parent for parent in reversed(model.__mro__) if field in getattr(parent, "__dataclass_fields__", {}).values())
        alone = type("Alone", (), {"__annotations__": {"it": hint}, "__module__": owner.__module__})
        with suppress(NameError, TypeError, AttributeError, SyntaxError):  # The hint may be only for type checkers.
            hint = get_type_hints(alone, include_extras=True)["it"]
    infos: list[Any] = [it for it in (field.default, *getattr(hint, "__metadata__", ())) if hasattr(it, "serialization_alias")]
    return max(infos, key=lambda info: info.exclude is True, default=None)


def _config_of(model: type) -> Mapping[str, Any]:
    config = getattr(model, "__pydantic_config__", None) or getattr(model, "model_config", None)
    return config if isinstance(config, Mapping) else {}


@lru_cache(maxsize=1024)
def _has_excluded_key(model: Any) -> bool:
    def search(schema: object) -> bool:
        if not isinstance(schema, dict):
            return isinstance(schema, list | tuple) and any(map(search, schema))
        excludes = schema.get("serialization_exclude") or schema.get("serialization_exclude_if")
        return bool(schema.get("type") == "typed-dict-field" and excludes) or any(map(search, schema.values()))

    return search(getattr(model, "__pydantic_core_schema__", None))
