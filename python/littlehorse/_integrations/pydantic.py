"""Registers Pydantic's secrets, URLs and time zone. Models are records, and its other types describe themselves."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pydantic
import pydantic.networks
import pydantic_core

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, encoding_named, register_type
from littlehorse._values.registry.hooks import Hooks

_HIDDEN = "*" * 10


def _add_secret(cls: Any, as_secret: Any) -> None:
    """Registers a class whose JSON is what Pydantic writes. Only other programs put the secret itself there."""

    def build(shown: Any, secret: Any = None) -> Any:
        return cls(as_secret(shown) if secret is None else secret)

    def shown(value: Any) -> str:
        return _HIDDEN if value.get_secret_value() else ""

    add_encoding(TypeEncoding(f"pydantic.{cls.__name__}", cls, shown, build, str, cls.get_secret_value, is_secret=True))


_add_secret(pydantic.SecretStr, str)
_add_secret(pydantic.SecretBytes, str.encode)
_add_secret(pydantic.Secret, lambda shown: shown)

for _name, _cls in vars(pydantic.networks).items():
    if isinstance(_cls, type) and _name.endswith(("Url", "Dsn")) and not _name.startswith("_"):
        register_type(_cls, str, _cls, name=f"{_cls.__module__.partition('.')[0]}.{_name}")
register_type(pydantic_core.Url, str, pydantic_core.Url, name="pydantic_core.Url")
register_type(pydantic.ByteSize, int, pydantic.ByteSize, name="pydantic.ByteSize")

_timezone = encoding_named("timezone")
add_encoding(TypeEncoding("pydantic_core.TzInfo", pydantic_core.TzInfo, _timezone.to_data, _timezone.from_data, float))


def _wrapper_policy(closure: Mapping[str, Any]) -> Mapping[str, object] | None:
    """Returns a `ValidationPolicy`."""
    validator: Any = getattr(closure.get("wrapper"), "__self__", None)
    if not hasattr(validator, "validate_return"):
        return None
    return {"config": validator.config_wrapper.config_dict.copy(), "validate_return": validator.validate_return}


HOOKS = Hooks(wrapper_policy=_wrapper_policy)
