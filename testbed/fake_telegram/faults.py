"""Fault injection for Bot API calls."""

from dataclasses import dataclass

from testbed.fake_telegram.chats import Chat
from testbed.fake_telegram.text import Json


@dataclass(slots=True, eq=False)
class Fault:
    """A fault for the next matching calls. Without ``status``, only the response is affected.

    Attributes:
        method: the method to match, such as ``sendMessage``. Empty matches all.
        chat: the chat to match. None matches all.
        times: the number of calls to affect.
        status: reject the call with this HTTP status.
        description: the error description.
        retry_after_s: how long a 429 blocks the chat.
        body: a replacement response body, such as a gateway's HTML.
        delay_ms: the delay before the response.
        drip_ms: the delay after each byte of the response.
        drops: reset the connection instead of responding.
        date: the response's Date header.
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

    def matches(self, method: str, parameters: Json) -> bool:
        if self.method not in {"", method}:
            return False
        if self.chat is None:
            return True
        if self.method == "answerCallbackQuery":
            press = self.chat.telegram.presses[parameters["callback_query_id"]]
            return press.message.chat is self.chat
        return str(self.chat.id) == str(parameters.get("chat_id"))
