"""Answers mentions in chats that the bot is not a member of.

The bot can post only one message there and cannot check membership, so its buttons are links.
"""

import structlog
from telegram import (
    Bot,
    InlineKeyboardButton,
    InlineKeyboardMarkup,
    InlineQueryResultArticle,
    InputTextMessageContent,
    Message,
)
from telegram.constants import ChatType, ParseMode
from telegram.error import TelegramError

from bot.telegram.links import TODAY, link_start
from bot.texts.render import Renderer

_log = structlog.get_logger(__name__)


async def answer_guest(bot: Bot, renderer: Renderer, message: Message) -> None:
    """Post a message with buttons that open the daily and add the bot to the group."""
    buttons = [
        InlineKeyboardButton(renderer.text("button_today"), url=link_start(bot.username, TODAY))
    ]
    if message.chat.type != ChatType.PRIVATE:
        add_link = f"https://t.me/{bot.username}?startgroup=hello"
        buttons.append(InlineKeyboardButton(renderer.text("button_add"), url=add_link))
    article = InlineQueryResultArticle(
        id="welcome",
        title=renderer.text("welcome"),
        input_message_content=InputTextMessageContent(renderer.text("guest"), ParseMode.HTML),
        reply_markup=InlineKeyboardMarkup.from_column(buttons),
    )
    try:
        await message.answer_guest_query(article)
    except TelegramError as error:  # too late, or the query came twice and is answered
        _log.info("guest_unanswered", error=error.message)
