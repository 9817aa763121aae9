"""Shared messages use the chat's language. Personal ones use the player's."""

from dataclasses import replace

import pytest

from bot.settings import Settings
from testbed.fake_telegram import Chat, FakeTelegram, User
from testbed.rounds import live_boards, read_round, start_round, tap
from tests.bot.running import RunBot
from tests.bot.telegram.guessing import choose, open_menu


async def read_toast(chat: Chat, user: User, label: str) -> str:
    """Press a button on the newest message that has buttons. Return the toast."""
    message = [message for message in chat.messages.values() if label in message.labels][-1]
    press = await chat.press(user, message, label)
    return await press.answer


@pytest.mark.usefixtures("large_burst")
async def test_group_uses_the_admin_language_and_toasts_use_the_player_language(
    telegram: FakeTelegram, bot: Settings
) -> None:
    lucia = telegram.user("Lucía", language_code="es-MX")
    ivan = telegram.user("Иван", language_code="ru")
    group = telegram.supergroup("Viernes", lucia, ivan)
    await group.set_status(telegram.bot, "member")
    await group.wait_for("¡Te doy la bienvenida a Codemojex!")
    await group.send(ivan, "/newgame")
    await group.wait_for("Escondí un código")
    round_ = await read_round(bot, group)
    one, *others = round_.theme.emoji_of(round_.keyboard)[:4]
    assert await read_toast(group, ivan, "Enviar") == "Сначала выбери 4 эмодзи"
    for emoji in (one, one, one):
        await read_toast(group, ivan, emoji)
    assert "«Ввод» или ⌫" in await read_toast(group, ivan, others[0])
    assert await read_toast(group, lucia, "Enviar") == "Primero toca 4 emojis"
    menu = await open_menu(group, lucia)
    await choose(menu, lucia, "Idioma")
    assert "только админы" in await read_toast(group, ivan, "Русский")
    assert "Listo" in await choose(menu, lucia, "Русский")
    assert "Язык: Русский" in menu.text
    await group.wait_for("Раунд 1")
    for emoji in round_.theme.emoji_of(round_.secret):
        await read_toast(group, lucia, emoji)
    assert "¡Lo descifraste!" in await read_toast(group, lucia, "Ввод")
    await group.wait_for("Код разгадан!")


@pytest.mark.usefixtures("no_chat_limits", "bot")
async def test_player_language_setting_applies_to_toasts_in_all_chats(
    telegram: FakeTelegram, group: Chat
) -> None:
    ana = telegram.user("Ana", language_code="pt")
    private = telegram.private(ana)
    await private.send(ana, "/start")
    await private.wait_for("Boas-vindas ao Codemojex!")
    menu = await open_menu(private, ana)
    assert menu.labels == ["🌐 Idioma", "🕒 Fuso horário", "🔔 Lembrete"]
    assert "Beres" in await choose(menu, ana, "Idioma", "Indonesia")
    await private.send(ana, "/help")
    await private.wait_for("Perintah")
    await group.send(ana, "/newgame")
    await group.wait_for("I hid a code")
    assert await read_toast(group, ana, "Guess") == "Ketuk 4 emoji dulu"


@pytest.mark.usefixtures("no_chat_limits")
async def test_update_without_a_language_gets_the_last_known_one(
    telegram: FakeTelegram, run_bot: RunBot
) -> None:
    ivan = telegram.user("Иван", language_code="ru")
    private = telegram.private(ivan)
    group = telegram.supergroup("Friday", ivan)
    async with run_bot():
        await private.send(ivan, "/start")
        await private.wait_for("Добро пожаловать")
    without_language = replace(ivan, language_code="")
    async with run_bot():
        await private.send(without_language, "/help")
        await private.wait_for("Команды")
        await group.send(without_language, "/newgame")
        await group.wait_for("I hid a code")
        assert await read_toast(group, without_language, "Guess") == "Сначала выбери 4 эмодзи"


@pytest.mark.usefixtures("no_chat_limits")
async def test_language_change_applies_to_button_presses_immediately(
    telegram: FakeTelegram, bot: Settings, group: Chat, ana: User
) -> None:
    await start_round(bot, group, ana)
    emoji = live_boards(group)[-1].labels
    await tap(group, ana, *emoji[:3])
    await choose(await open_menu(telegram.private(ana), ana), ana, "Language", "Русский")
    assert "«Ввод» или ⌫" in await tap(group, ana, emoji[3])
