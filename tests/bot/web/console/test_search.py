"""An operator can tell rooms apart, and finds a room by what the console shows of it."""

import re

import pytest
from httpx import AsyncClient
from sqlalchemy import update

from bot.texts.operators import format_title
from engine.game.model import ChatLocation
from engine.game.operations import RoomFilter
from engine.service.core.chats import move_chat, rename_chat
from engine.service.core.context import Services
from engine.service.core.directory import read_rooms, register_private_room, register_room
from engine.service.operators import actions
from engine.service.operators.overview import list_matching_rooms
from engine.store.tables import chats
from testbed.room import ANA, OLGA
from tests.bot.web.console.client import read
from tests.support.databases import on_both
from tests.support.services import dead_letter_all, open_room

TITLE = "Springfield High School Class of 2019"


async def test_every_page_shows_the_whole_title_and_the_topic(
    services: Services, client: AsyncClient
) -> None:
    _, room_id = await open_room(services, -1, TITLE, guesses=1, thread_id=77)
    await dead_letter_all(services, "KeyError")
    await actions.set_room_pause(services, OLGA, room_id, is_paused=True)
    for path in ("", "room", "dead", "history", "confirm"):
        page = await read(client, path, room=room_id, verb="drain")
        assert f"{TITLE} (topic 77)" in re.sub("</?bdi>", "", page), path


@on_both
async def test_room_is_found_by_its_displayed_name_and_the_start_of_its_id(
    services: Services,
) -> None:
    locations = [
        ChatLocation(-1, 7, TITLE),
        ChatLocation(-8, 77, TITLE),
        ChatLocation(-2, title="Two  spaces\xa0and\u200b a\u2060 gap"),
        ChatLocation(-3, title="\u200fمجموعة\u200e الأصدقاء"),
        ChatLocation(-4, title="👨\u200d👩\u200d👧 ❤\ufe0f [a-z]* \\"),
        ChatLocation(-5, title="Za\u0301\u0302\u0303\u0304lgo"),
        ChatLocation(-6, title="Quiz (topic 3)"),
        ChatLocation(-7, title="Ж" * 128),
    ]
    rooms = [await register_room(services, location) for location in locations]
    rooms.append(await register_private_room(services, ANA))

    async def search(text: str) -> list[str]:
        return [*await list_matching_rooms(services, RoomFilter(text), 100)]

    for room in rooms:
        assert await search(format_title(room.title, room.thread_id)) == [room.id], room.title
        assert room.id in await search(room.id[:8])
    assert len(await search("springfield high school…")) == 2
    for text in ("ROM", "rom0", "\u200b\u200b", "Schoolclass"):
        assert await search(text) == [], text


@on_both
async def test_search_ignores_the_order_of_words_and_the_shape_of_punctuation(
    services: Services,
) -> None:
    titles = [
        "Mom\u2019s Group",
        "Springfield Class of 2020",
        "\xabA\u2013Z\xbb Dad's",
        "Springfield",
    ]
    rooms = [await register_room(services, ChatLocation(-n, title=t)) for n, t in enumerate(titles)]
    searches = {"Mom's": 0, "Springfield 2020": 1, "2020 springfield": 1, '"a-z" dad\u2019s': 2}
    for text, index in (searches | {"Moms": 0}).items():
        assert await list_matching_rooms(services, RoomFilter(text), 9) == [rooms[index].id], text


@on_both
async def test_search_ignores_accents(services: Services) -> None:
    titles = ["Família", "Nguyễn Ёлка", "Cafe\u0301 Zoo", "한국 " + "aeiou" * 25]
    titles += ["Łódź", "Đà Nẵng", "مَجْمُوعَةُ الأَصْدِقَاءِ", "Tromsø Kad\u0131köy"]
    rooms = [await register_room(services, ChatLocation(-n, title=t)) for n, t in enumerate(titles)]
    searches = {"familia": 0, "FAMÍLIA": 0, "nguyen елка": 1, "café zoö": 2, titles[3]: 3}
    searches |= {"Lodz": 4, "da nang": 5, "مجموعة الاصدقاء": 6, "مَجموعة": 6, "tromso kadikoy": 7}
    for text, index in searches.items():
        assert await list_matching_rooms(services, RoomFilter(text), 9) == [rooms[index].id], text


@on_both
async def test_group_is_found_by_its_former_chat_id_and_without_the_prefix(
    services: Services,
) -> None:
    room = await register_room(services, ChatLocation(-4567, title="Upgraded"))
    await register_room(services, ChatLocation(-1001234567891, title="Other"))
    await move_chat(services, -4567, -1001234567890)
    for text in ("-4567", "4567", "-1001234567890", "1001234567890", "1234567890", "-1234567890"):
        assert await list_matching_rooms(services, RoomFilter(text), 9) == [room.id], text


async def search_titles(services: Services, text: str) -> list[str]:
    room_ids = await list_matching_rooms(services, RoomFilter(text), 100)
    return sorted(room.title for room in (await read_rooms(services, room_ids)).values())


@pytest.mark.slow
@on_both
async def test_search_finds_other_spellings_and_only_those(services: Services) -> None:
    searches = {
        "Straße": ["strasse", "STRAẞE", "strase"],
        "Cœur": ["coeur", "CŒUR"],
        "Fussball": ["Fußball"],
        "\U0001d401\U0001d428\U0001d425\U0001d41d": ["bold"],
        "ｹﾞｰﾑ": ["ゲーム"],
        "שָׁלוֹם": ["שלום"],
        "Қазақ Москва": ["казак", "moskva"],
        "大家": ["大"],
        "🐱 🇺🇸": ["🐱", "🇺🇸"],
        "Monday music cat": ["cat", "monday"],
        "100% a_b c\\d e/f": ["%", "_", "\\", "/", "0% _b"],
        "Rock \u2019n roll": ["'", "rock ' \u200b"],
        "?!": ["?!"],
    }
    for number, title in enumerate(searches):
        await register_room(services, ChatLocation(-900 - number, title=title))
    for title, texts in searches.items():
        for text in texts:
            assert await search_titles(services, text) == [title], text
    for text in ("да", "打", "m%y", "c_t", "\u0301"):
        assert await search_titles(services, text) == [], text


@on_both
async def test_transliteration_keeps_marks_and_decorated_letters(services: Services) -> None:
    searches = {
        "Новый год": ["novyy", "novyi", "новыи"],
        "パズル部": ["pazuru", "hasuru"],
        "ｹﾞｰﾑ": ["gemu"],
        "दोस्त": ["dost", "dst"],
        "বন্ধু": ["bndhu"],
        "🅿\ufe0f🅰🆁🆃🆈 🐱": ["party", "rty"],
        "🇶\u200b🇺\u200b🇮\u200b🇿": ["quiz"],
        "🆒 Чай": ["cool chay"],
    }
    for number, title in enumerate(searches):
        await register_room(services, ChatLocation(-900 - number, title=title))
    for title, texts in searches.items():
        for text in texts:
            assert await search_titles(services, text) == [title], text
    assert await search_titles(services, "cat") == []


@on_both
async def test_renamed_group_is_found_only_by_its_new_title(services: Services) -> None:
    await register_room(services, ChatLocation(-1, title="Straße"))
    await rename_chat(services, -1, "Cœur")
    assert await search_titles(services, "strasse") == []
    assert await search_titles(services, "coeur") == ["Cœur"]
    await open_room(services, -1, "Æon")
    assert await search_titles(services, "coeur") == []
    assert await search_titles(services, "aeon") == ["Æon"]


@on_both
async def test_title_that_the_previous_release_saved_without_a_key_is_found(
    services: Services,
) -> None:
    await register_room(services, ChatLocation(-1, title="Friends"))
    async with services.database.transaction() as sql:
        await sql.execute(update(chats).values(search_key=""))
    assert await search_titles(services, "friend") == ["Friends"]
