"""Asks Telegram about members of chats."""

from typing import Final

import structlog
from telegram import Bot, ChatMember, ChatMemberRestricted
from telegram.error import TelegramError

from engine.service.core.requests import Request

_TIMEOUT_S: Final = 3

_log = structlog.get_logger(__name__)


async def has_left(bot: Bot, chat_ref: int, account_ref: int) -> bool:
    """Return whether Telegram confirms that an account is not in a chat.

    Returns False if the lookup fails, which is common where the bot is not an admin.
    """
    try:
        member = await bot.get_chat_member(chat_ref, account_ref, read_timeout=_TIMEOUT_S)
    except TelegramError:
        return False
    if isinstance(member, ChatMemberRestricted):
        return not member.is_member
    return member.status in {ChatMember.LEFT, ChatMember.BANNED}


async def ask_if_admin(bot: Bot, request: Request) -> bool | None:
    """Return whether the sender is an admin of the chat, or None if Telegram can't say."""
    if request.account is None:  # only admins can be anonymous
        return True
    if request.location.is_private:
        return True
    chat_ref = request.location.chat_ref
    try:
        # Unlike getChatMember, this works in groups that hide their members.
        admins = await bot.get_chat_administrators(chat_ref)
    except TelegramError as error:
        _log.warning("admin_unknown", chat=chat_ref, error=error.message)
        return None
    return request.account.account_ref in [admin.user.id for admin in admins]
