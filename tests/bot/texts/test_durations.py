import pytest

from bot.commands import reduce_input
from bot.texts.durations import read_minutes


@pytest.mark.parametrize(
    ("typed", "minutes"),
    [
        ("30", 30),
        ("30 for lunch", 30),
        ("30, back in an hour", 30),
        ("2 hours", 120),
        ("1H", 60),
        ("for 2 hrs, please", 120),
        ("1h30", 90),
        ("1h30m", 90),
        ("1 hour and 15 minutes", 75),
        ("1.1h", 66),
        ("90s", 2),
        ("half an hour", 30),
        ("2 days", 2_880),
        ("на 1,5 часа", 90),
        ("полчаса", 30),
        ("por 2 horas y 5 minutos", 125),
        ("meia hora", 30),
        ("2 jam", 120),
        ("٣ ساعات", 180),
        ("ساعتين", 120),
        ("ساعة و30 دقيقة", 90),
        ("5 hungry people", 5),
        ("until 5", None),
        ("18:30", None),
        ("the music", None),
    ],
)
def test_duration_of_a_pause_is_understood_after_the_allow_list(
    typed: str, minutes: int | None
) -> None:
    reduced = reduce_input(f"/pause {typed}", "our_bot", is_private=False)
    assert reduced is not None
    assert read_minutes(reduced.removeprefix("/pause ")) == minutes
