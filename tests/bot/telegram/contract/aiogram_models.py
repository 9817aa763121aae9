"""Validates Bot API traffic against aiogram's models, which are generated from Telegram's docs.

It reads JSON lines such as ``{"call": {...}}`` or ``{"update": {...}}``, and prints a JSON list of
mismatches for each. Importing aiogram takes five seconds, so this runs as a process of its own.
"""

import json
import sys
from functools import cache
from typing import Any, get_args

from aiogram import methods
from aiogram.methods.base import Response
from aiogram.types import Update
from pydantic import TypeAdapter, ValidationError

Json = dict[str, Any]


def find_method(name: str) -> Any:
    class_name = name[0].upper() + name[1:]
    return getattr(methods, class_name, None)


def check_call(call: Json) -> list[str]:
    name = call["method"]
    method = find_method(name)
    if method is None:
        return [f"{name}: aiogram doesn't know this method"]
    mismatches = validate(name, method, decode_parameters(method, call["parameters"]))
    if call["response"] is not None:
        response_model = Response[method.__returning__]
        mismatches += validate(f"response of {name}", response_model, call["response"])
    return mismatches


def decode_parameters(method: Any, parameters: Json) -> Json:
    """Decode the non-string parameters, which python-telegram-bot sends as JSON strings."""
    decoded = {}
    for name, value in parameters.items():
        field = method.model_fields.get(name)
        if field is not None and isinstance(value, str) and not is_text(field.annotation):
            decoded[name] = json.loads(value)
        else:
            decoded[name] = value
    return decoded


def is_text(annotation: Any) -> bool:
    return annotation is str or str in get_args(annotation)


def validate(where: str, model: Any, value: Json) -> list[str]:
    adapter = build_adapter(model)
    try:
        parsed = adapter.validate_python(value, extra="forbid", by_name=False)
    except ValidationError as error:
        problems = error.errors()
        return [f"{where}: {'.'.join(map(str, it['loc']))}: {it['msg']}" for it in problems]
    # Strict mode would refuse Unix times. A round trip shows other conversions, such as of "true".
    dumped = adapter.dump_python(parsed, mode="json", by_alias=True, exclude_unset=True)
    return find_conversions(f"{where}: ", value, dumped)


def find_conversions(path: str, sent: Any, parsed: Any) -> list[str]:
    if type(sent) is not type(parsed):
        return [f"{path.removesuffix('.')}: {sent!r} should be {parsed!r}"]
    conversions = []
    if isinstance(sent, dict | list):
        keys = sent if isinstance(sent, dict) else range(len(sent))
        for key in keys:
            conversions += find_conversions(f"{path}{key}.", sent[key], parsed[key])
    return conversions


@cache
def build_adapter(model: Any) -> TypeAdapter[Any]:
    return TypeAdapter(model)


def main() -> None:
    for line in sys.stdin:
        record = json.loads(line)
        if "call" in record:
            mismatches = check_call(record["call"])
        else:
            mismatches = validate("update", Update, record["update"])
        sys.stdout.write(json.dumps(mismatches) + "\n")


if __name__ == "__main__":
    main()
