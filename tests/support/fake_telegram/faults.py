"""What a test wants to go wrong with calls of the bot."""

from __future__ import annotations

from dataclasses import dataclass

from tests.support.fake_telegram.chats import Chat


@dataclass(slots=True, eq=False)
class Fault:
    """Strikes the next matching calls. Without a ``status`` only their answers go wrong.

    Attributes:
        method: of which method, such as ``sendMessage``; empty: of all.
        chat: about which chat; None: about all.
        times: how many calls.
        status: refuse the call with this status.
        description: what the refusal says.
        retry_after_s: of a 429; it then holds for the chat.
        body: answer this instead of what a Bot API answers, such as the HTML of a gateway.
        delay_ms: answer so much later; an hour is as good as never.
        drip_ms: pause so long after each byte of the answer.
        drops: reset the connection instead of answering.
        date: the Date header of the answer.
    """

    method: str = ""
    chat: Chat | None = None
    times: int = 1
    status: int = 0
    description: str = "a fault"
    retry_after_s: int = 0
    body: bytes = b""
    delay_ms: int = 0
    drip_ms: int = 0
    drops: bool = False
    date: str = ""
