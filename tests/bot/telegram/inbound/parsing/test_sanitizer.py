import pytest
from telegram import Update

from bot.commands.parser import sanitize_input
from bot.telegram.inbound.parsing.sanitizer import sanitize_update


@pytest.mark.parametrize(
    ("text", "in_group", "in_private"),
    [
        ("see you at 8 🍎🍐🍊", None, "_"),
        ("see you at 8 🍎🍐🍊🍋", "x🍎🍐🍊🍋", "x🍎🍐🍊🍋"),
        ("/tebak 🍎🍐🍊🍋", "x🍎🍐🍊🍋", "x🍎🍐🍊🍋"),
        ("/Guess@our_bot 🍎🍐🍊", "🍎🍐🍊", "🍎🍐🍊"),
        ("/guess 42", None, "_"),
        ("😂😭😂😭", None, "😂😭😂😭"),
        ("🔥🔥🔥", None, "🔥🔥🔥"),
        ("🍎 🍐 🍊 😂!", "🍎🍐🍊😂", "🍎🍐🍊😂"),
        ("/ban Ben", None, "/help"),
        ("/стоп 🙏", None, "/help"),
        ("/guess", None, "_"),
        ("/help@other_bot", None, None),
    ],
)
def test_sanitizer_keeps_text_only_if_it_could_be_a_guess(
    text: str, in_group: str | None, in_private: str | None
) -> None:
    assert sanitize_input(text, "our_bot", is_private=False) == in_group
    assert sanitize_input(text, "our_bot", is_private=True) == in_private


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("/pause@Our_Bot I am at the doctor", "/pause@Our_Bot _"),
        ("/newgame  Easy\n10 for Ben", "/newgame easy _"),
        ("/newgame 10  Easy", "/newgame easy 10"),
        ("/pause for 2\nhours", "/pause for 2 hours"),
        ("/pause 30 for lunch", "/pause _"),
        ("/pause at the doctor for 2 hours", "/pause _"),
        ("/daily 9 is when I wake up", "/daily _"),
        ("/settings America/New_York", "/settings America/New_York"),
        ("/settings my/secret", "/settings _"),
        ("/g 🍎 🍐", "/g 🍎🍐"),
    ],
)
def test_sanitizer_keeps_only_known_command_arguments(text: str, kept: str) -> None:
    assert sanitize_input(text, "our_bot", is_private=False) == kept


@pytest.mark.parametrize(
    ("text", "kept"),
    [
        ("/newgame @wordle_bot 5", None),
        ("/top 10 @Wordle_Bot", None),
        ("/pause 5, @music_bot!", None),
        ("@wordle_bot /guess 🍎🍐🍊🍋", None),
        ("/g 🍎🍐🍊🍋 @wordle_bot", None),
        ("/newgame @wordle_bot @our_bot 5", "/newgame@our_bot 5"),
        ("/newgame@our_bot 5 @wordle_bot", "/newgame@our_bot 5"),
        ("/ignore @talbot", "/ignore _"),
        ("/ignore @our_bot @talbot", "/ignore@our_bot _"),
        ("/newgame @ben", "/newgame _"),
        ("/newgame ben@talbot", "/newgame _"),
    ],
)
def test_command_that_mentions_only_other_bots_is_ignored(text: str, kept: str | None) -> None:
    assert sanitize_input(text, "our_bot", is_private=False) == kept


def test_sanitizer_strips_author_and_text_of_replied_to_message() -> None:
    location = {"message_id": 1, "date": 1, "chat": {"id": -1, "type": "group"}}
    replied = location | {"text": "hi", "from": {"id": 2, "is_bot": False, "first_name": "Ben"}}
    command = location | {"text": "/me", "reply_to_message": replied}
    sanitized = sanitize_update({"update_id": 1, "message": command}, "our_bot")
    parsed = Update.de_json(sanitized).to_dict()["message"]["reply_to_message"]
    assert "from" not in parsed
    assert "text" not in parsed


def test_ignore_command_keeps_only_id_and_name_of_target_user() -> None:
    location = {"message_id": 1, "date": 1, "chat": {"id": -1, "type": "group"}}
    ben = {"id": 2, "is_bot": False, "first_name": "Ben"}
    replied = location | {"text": "hi", "from": ben | {"username": "ben", "language_code": "de"}}

    def sanitize(message: object) -> object:
        command = location | {"text": "/ignore", "reply_to_message": message}
        return sanitize_update({"message": command}, "our_bot")["message"]["reply_to_message"]

    assert sanitize(replied) == location | {"from": ben}
    assert sanitize(replied | {"forum_topic_created": {"name": "Games"}}) == location
