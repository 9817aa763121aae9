"""Users, chats and messages of the fake Telegram."""

import asyncio
import itertools
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal

from testbed.fake_telegram.text import Json, find_commands

if TYPE_CHECKING:
    from testbed.fake_telegram.telegram import FakeTelegram

ChatKind = Literal["private", "group", "supergroup", "channel"]
Status = Literal["creator", "administrator", "member", "restricted", "left", "kicked"]

ids: Final = itertools.count(int(time.time()) % 1_000_000 * 10_000)
"""Account, chat and update IDs. A second run on the same data gets new IDs."""

_NAMES: Final = ("first_name", "last_name", "username")
_RIGHTS: Final = (
    "manage_chat delete_messages manage_video_chats restrict_members promote_members change_info "
    "invite_users post_stories edit_stories delete_stories send_welcome_messages"
)
_PERMISSIONS: Final = (
    "send_messages send_audios send_documents send_photos send_videos send_video_notes "
    "send_voice_notes send_polls send_other_messages add_web_page_previews change_info "
    "invite_users pin_messages manage_topics edit_tag react_to_messages"
)

clock_shift_ms = 0
"""Added to all dates, for tests that shift the game calendar."""


def unix_ms() -> int:
    """Milliseconds since 1970."""
    return time.time_ns() // 1_000_000 + clock_shift_ms


@dataclass(frozen=True, slots=True)
class User:
    """A Telegram account."""

    id: int
    first_name: str
    last_name: str = ""
    username: str = ""
    is_bot: bool = False
    language_code: str = ""

    def to_dict(self) -> Json:
        """Serialize as a Bot API ``User``."""
        fields: Json = {"id": self.id, "is_bot": self.is_bot, "first_name": self.first_name}
        if self.last_name:
            fields["last_name"] = self.last_name
        if self.username:
            fields["username"] = self.username
        if self.language_code:
            fields["language_code"] = self.language_code
        return fields


ANONYMOUS_ADMIN: Final = User(1087968824, "Group", username="GroupAnonymousBot", is_bot=True)
"""The sender of messages from anonymous admins."""
CHANNEL: Final = User(136817688, "Channel", username="Channel_Bot", is_bot=True)
"""The sender of messages posted on behalf of a channel."""
AUTO_FORWARD: Final = User(777000, "Telegram")
"""Forwards a channel's posts to its discussion group."""
_SOME_CHANNEL: Final = {"id": -1001000000001, "type": "channel", "title": "News"}


@dataclass(slots=True)
class Member:
    """A chat member. The bot can look up members that it has seen recently."""

    user: User
    status: Status = "member"
    is_seen: bool = False

    def to_dict(self) -> Json:
        """Serialize as a Bot API ``ChatMember``."""
        fields: Json = {"status": self.status, "user": self.user.to_dict()}
        if self.status == "creator":
            fields["is_anonymous"] = False
        elif self.status == "administrator":
            fields |= {f"can_{right}": True for right in _RIGHTS.split()}
            fields |= {"is_anonymous": False, "can_be_edited": False}
        elif self.status == "restricted":
            fields |= {f"can_{permission}": False for permission in _PERMISSIONS.split()}
            fields |= {"is_member": True, "until_date": 0}
        elif self.status == "kicked":
            fields["until_date"] = 0
        return fields


@dataclass(slots=True, eq=False)
class Message:
    """A message as the chat shows it now."""

    id: int
    chat: Chat
    sender: User | None
    text: str = ""
    entities: list[Json] = field(default_factory=list)
    topic_id: int = 0
    """0 means no topic, or General in a forum."""
    reply_to: Message | None = field(default=None, repr=False)
    keyboard: list[list[Json]] = field(default_factory=list)
    html: str = ""
    """The raw text that the bot sent."""
    extra: Json = field(default_factory=dict)
    """More fields of the Bot API's ``Message``."""
    sent_ms: int = field(default_factory=unix_ms)
    edited_ms: int = 0
    is_deleted: bool = False
    is_silent: bool = False
    update: Json = field(default_factory=dict, repr=False)
    """The latest update for this message, if the bot received one."""

    @property
    def labels(self) -> list[str]:
        """The button labels."""
        return [button["text"] for row in self.keyboard for button in row]

    @property
    def mentioned_ids(self) -> list[int]:
        """The members who have a notification for a mention in this message.

        Deleting the message, or editing the mention away, withdraws it.
        """
        if self.is_deleted:
            return []
        ids = [each["user"]["id"] for each in self.entities if each["type"] == "text_mention"]
        statuses = {id_: member.status for id_, member in self.chat.members.items()}
        return [id_ for id_ in ids if statuses.get(id_, "left") not in {"left", "kicked"}]

    @property
    def thread_id(self) -> int:
        """The topic ID or, outside topics, the ID of the first message in the reply chain."""
        if self.topic_id or self.reply_to is None or self.chat.kind != "supergroup":
            return self.topic_id
        return self.reply_to.thread_id or self.reply_to.id

    def to_dict(self, *, with_reply: bool = True) -> Json:
        """Serialize as a Bot API ``Message``."""
        fields: Json = {
            "message_id": self.id,
            "date": self.sent_ms // 1_000,
            "chat": self.chat.fields,
            **self.extra,
        }
        if self.sender is not None:
            fields["from"] = self.sender.to_dict()
        if self.text:
            fields["text"] = self.text
        if self.entities:
            fields["entities"] = self.entities
        if self.topic_id:
            fields["is_topic_message"] = True
        if thread_id := self.thread_id:
            fields["message_thread_id"] = thread_id
        if with_reply and self.reply_to is not None and not self.reply_to.is_deleted:
            fields["reply_to_message"] = self.reply_to.to_dict(with_reply=False)
        if self.keyboard:
            fields["reply_markup"] = {"inline_keyboard": self.keyboard}
        if self.edited_ms:
            fields["edit_date"] = self.edited_ms // 1_000
        return fields


@dataclass(frozen=True, slots=True)
class SentText:
    """The text and button labels of a message at the time when the bot sent or edited it."""

    message: Message
    text: str
    labels: list[str]
    sent_ms: int
    is_edit: bool


@dataclass(slots=True, eq=False)
class Press:
    """A callback query. ``answer`` resolves to the text of the toast.

    ``url`` is the link that the bot opens instead of a text. With ``is_alert``, the text is shown
    in a dialog.
    """

    id: str
    user: User
    message: Message
    data: str
    answer: asyncio.Future[str]
    is_expired: bool
    url: str = ""
    is_alert: bool = False
    update: Json = field(default_factory=dict, repr=False)


class Chat:
    """A chat and its users' actions. Created by `FakeTelegram`.

    Attributes:
        members: by account ID, including the bot. Senders join automatically.
        topic_ids: the forum's topics. Remove an entry to delete the topic.
        closed_topic_ids: topics where only admins can post; 0 is General.
        lets_members_write: whether members who are not admins can post.
        slow_mode_s: the minimum time between the bot's messages, unless it is an admin.
        messages: by message ID.
        sent: every text that the bot sent or edited, in order.
        on_text: called with each message that the bot sends or edits.
        successor: the supergroup that this group migrated to, if the bot was there to learn of it.
        hides_members: whether only a bot that is an admin can look up other members.
    """

    def __init__(
        self,
        telegram: FakeTelegram,
        chat_id: int,
        kind: ChatKind,
        title: str,
        owner: User,
        *,
        is_forum: bool = False,
    ) -> None:
        self.telegram = telegram
        self.id = chat_id
        self.kind = kind
        self.title = title
        self.owner = owner
        self.members = {owner.id: Member(owner, "creator"), telegram.bot.id: Member(telegram.bot)}
        self.topic_ids: set[int] = set()
        self.closed_topic_ids: set[int] = set()
        self.lets_members_write = True
        self.slow_mode_s = 0
        self.messages: dict[int, Message] = {}
        self.sent: list[SentText] = []
        self._has_new_text = asyncio.Event()
        self.on_text: Callable[[Message], None] = lambda _: None
        self.successor: Chat | None = None
        self.hides_members = False
        # Supergroups have their own message IDs. Private chats and basic groups share theirs.
        self._message_ids = telegram.shared_message_ids
        if kind in {"supergroup", "channel"}:
            # Use a distinct ID range per chat, so that replies sent to the wrong chat are detected.
            self._message_ids = itertools.count(2 + next(ids) % 20_000 * 100_000)
        self.fields: Json = {"id": chat_id, "type": kind}
        if kind == "private":
            self.fields |= {
                name: value for name, value in owner.to_dict().items() if name in _NAMES
            }
        else:
            self.fields["title"] = title
        if is_forum:
            self.fields["is_forum"] = True

    def record_text(self, sent: SentText) -> None:
        self.sent.append(sent)
        self._has_new_text.set()
        self.on_text(sent.message)

    def create_message(
        self, sender: User | None, text: str = "", entities: Sequence[Json] = ()
    ) -> Message:
        """Create a message without sending an update to the bot."""
        message = Message(next(self._message_ids), self, sender, text, list(entities))
        self.messages[message.id] = message
        return message

    async def send(
        self, sender: User, text: str, *, topic_id: int = 0, reply_to: Message | None = None
    ) -> Message:
        """Send a message as a user."""
        message = self.create_message(sender, text, find_commands(text))
        message.topic_id = topic_id
        message.reply_to = reply_to
        if self.kind == "channel":
            message.sender = None
            message.extra = {"sender_chat": self.fields}
            return await self._notify_bot(message, "channel_post")
        if sender is ANONYMOUS_ADMIN:
            message.extra = {"sender_chat": self.fields}
        elif sender in {CHANNEL, AUTO_FORWARD}:
            message.extra = {
                "sender_chat": _SOME_CHANNEL,
                "is_automatic_forward": sender is AUTO_FORWARD,
            }
        elif sender.id not in self.members:
            self.members[sender.id] = Member(sender)
        return await self._notify_bot(message)

    async def send_service(self, sender: User, fields: Json, *, topic_id: int = 0) -> Message:
        """Write a service message about ``sender``, such as ``{"new_chat_title": "Room"}``."""
        message = self.create_message(sender)
        message.extra = fields
        message.topic_id = topic_id
        return await self._notify_bot(message)

    async def edit(self, message: Message, text: str) -> None:
        """Replace a message's text."""
        message.text = text
        message.entities = find_commands(text)
        message.edited_ms = unix_ms()
        await self._notify_bot(message, "edited_message")

    def list_comments(self, post: Message) -> list[Message]:
        """Return the comments on a channel post, which are the replies in its thread."""
        return [
            message
            for message in self.messages.values()
            if message.thread_id == post.id and not message.is_deleted
        ]

    def delete(self, message: Message) -> None:
        """Delete a message, as an admin may."""
        message.is_deleted = True

    async def press(
        self,
        user: User,
        message: Message,
        label: str = "",
        *,
        data: str = "",
        is_expired: bool = False,
        is_old: bool = False,
        has_message: bool = True,
        is_inline: bool = False,
    ) -> Press:
        """Press a button by its label, or a removed button by its callback data.

        The label may leave out the last character, such as the ✓ on an emoji button.
        With ``is_expired``, the query can no longer be answered. With ``is_old``, the query has
        only a stub of the message. Without ``has_message``, it has no message at all.
        With ``is_inline``, it has only the ID of an inline message.

        Like TDLib, this refuses a press on a deleted message: the bot gets no update, and the
        answer is empty.
        """
        if not data:
            buttons = list(itertools.chain(*message.keyboard))
            found = [button for button in buttons if button["text"] == label]
            found += [button for button in buttons if button["text"][:-1] == label]
            if not found:
                raise ValueError(
                    f"no button of message {message.id} says {label!r}, only {message.labels}"
                )
            data = found[0]["callback_data"]
        answer: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        press = Press(str(next(ids)), user, message, data, answer, is_expired)
        if message.is_deleted:
            answer.set_result("")
            return press
        self.telegram.presses[press.id] = press
        self.telegram.seen_ids.add(user.id)
        shown = (
            {"chat": self.fields, "message_id": message.id, "date": 0}
            if is_old
            else message.to_dict()
        )
        content = {
            "id": press.id,
            "from": user.to_dict(),
            "data": data,
            "chat_instance": "1",
        }
        if is_inline:
            content["inline_message_id"] = str(message.id)
        elif has_message:
            content["message"] = shown
        press.update = await self.telegram.updates.add("callback_query", content)
        return press

    async def press_again(self, press: Press) -> None:
        """Deliver the same press once more."""
        await self.telegram.updates.add("callback_query", press.update["callback_query"])

    async def open_topic(self, user: User, name: str) -> int:
        """Open a topic of a forum, and return its id."""
        topic_id = next(self._message_ids)
        self.topic_ids.add(topic_id)
        await self.send_service(
            user, {"forum_topic_created": {"name": name, "icon_color": 0}}, topic_id=topic_id
        )
        return topic_id

    async def set_status(self, user: User, status: Status) -> None:
        """Change the status of a user or the bot, such as ``administrator`` or ``kicked``.

        In a private chat, ``kicked`` means that the user blocked the bot.
        """
        old = self.members.get(user.id) or Member(user, "left")
        self.members[user.id] = Member(user, status, old.is_seen)
        if user is self.telegram.bot and status == "administrator" and self.slow_mode_s:
            self.telegram.limits.refuse(self.id, retry_after_s=0)  # admins bypass slow mode
        content = {
            "chat": self.fields,
            "from": self.owner.to_dict(),
            "date": unix_ms() // 1_000,
            "old_chat_member": old.to_dict(),
            "new_chat_member": self.members[user.id].to_dict(),
        }
        await self.telegram.updates.add(
            "my_chat_member" if user is self.telegram.bot else "chat_member", content
        )

    async def migrate(
        self, notices: Sequence[str] = ("migrate_to_chat_id", "migrate_from_chat_id")
    ) -> Chat:
        """Turn a group into a supergroup, and return that.

        ``notices`` are the service messages about it, in the order in which the bot gets them.
        """
        successor = self.telegram.supergroup(self.title, self.owner)
        successor.members = self.members.copy()
        if self.members[self.telegram.bot.id].status in {"left", "kicked"}:
            return successor  # the Bot API server keeps its cached state of the old group
        self.successor = successor
        bot = successor.members.pop(self.telegram.bot.id)
        await successor.set_status(bot.user, bot.status)  # the join update is sent first
        for notice in notices:
            chat, other = (self, successor) if notice == "migrate_to_chat_id" else (successor, self)
            await chat.send_service(self.owner, {notice: other.id})
        return successor

    async def wait_for(self, text: str, times: int = 1, timeout_ms: int = 30_000) -> Message:
        """Wait until enough messages have contained ``text``, and return the newest."""
        deadline_s = time.monotonic() + timeout_ms / 1_000
        while len(found := [sent.message for sent in self.sent if text in sent.text]) < times:
            if time.monotonic() > deadline_s:
                shown = [sent.text for sent in self.sent]
                raise AssertionError(
                    f"{self.title} did not show {text!r} {times}x in {timeout_ms} ms, but {shown}"
                )
            self._has_new_text.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(deadline_s - time.monotonic()):
                    await self._has_new_text.wait()
        return found[-1]

    async def _notify_bot(self, message: Message, kind: str = "message") -> Message:
        if self._is_visible_to_bot(message):
            if message.sender is not None:
                self.telegram.seen_ids.add(message.sender.id)
            message.update = await self.telegram.updates.add(kind, message.to_dict())
        return message

    def _is_visible_to_bot(self, message: Message) -> bool:
        bot = self.members[self.telegram.bot.id]
        if bot.status in {"left", "kicked"}:
            return False
        if (
            self.telegram.reads_all
            or self.kind == "private"
            or bot.status == "administrator"
            or not message.text
        ):
            return True
        if message.reply_to is not None and message.reply_to.sender is bot.user:
            return True
        command, _, addressee = message.text.partition(" ")[0].partition("@")
        return command.startswith("/") and addressee in {"", bot.user.username}
