"""Finds the Bot API methods that the product uses, by reading its source code."""

import ast
import inspect
import re
from functools import cache
from pathlib import Path
from typing import Final

from telegram import Bot, CallbackQuery, ChatFullInfo, Message, User

import bot

_TELEGRAM_OBJECT: Final = re.compile(r"(bot|telegram|message|query|chat|user)$")


@cache
def find_used_methods() -> frozenset[str]:
    """Return the methods' names. A shortcut, such as ``reply_text``, appears as ``replyText``."""
    library_names = _list_library_methods()
    used = set()
    for path in Path(bot.__file__).parent.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Attribute) and node.attr in library_names:
                # Redis and the database have one-word methods too, such as ``delete``.
                if "_" in node.attr or _TELEGRAM_OBJECT.search(ast.unparse(node.value)):
                    used.add(_to_camel_case(node.attr))
            else:
                used.update(_find_raw_calls(node))
    # Names are case-insensitive, and the library knows their usual spelling.
    spellings = {name.lower(): name for name in map(_to_camel_case, library_names)}
    return frozenset(spellings.get(name.lower(), name) for name in used)


def _list_library_methods() -> set[str]:
    names = set()
    for owner in (Bot, CallbackQuery, ChatFullInfo, Message, User):
        names |= {name for name, _ in inspect.getmembers(owner, inspect.iscoroutinefunction)}
    public_names = {name for name in names if not name.startswith("_")}
    return public_names - {"do_api_request", "initialize", "shutdown"}


def _find_raw_calls(node: ast.AST) -> list[str]:
    """Find ``do_api_request(NAME)``, ``call_method(_, NAME)`` and a webhook's ``method``."""
    match node:
        case ast.Call(func=ast.Attribute(attr="do_api_request"), args=[name, *_]):
            return [ast.literal_eval(name)]
        case ast.Call(func=function, args=[_, ast.Constant(str(name)), *_]):
            return [name] if ast.unparse(function).endswith("call_method") else []
        case ast.Dict(keys=[ast.Constant("method"), *_], values=[name, *_]):
            return [ast.literal_eval(name)]
    return []


def _to_camel_case(name: str) -> str:
    return re.sub(r"_(.)", lambda found: found[1].upper(), name)
