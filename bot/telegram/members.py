"""Asks Telegram about members of chats."""

from typing import Final

from telegram import Bot, ChatMember, ChatMemberRestricted
from telegram.error import TelegramError

_TIMEOUT_S: Final = 3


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
