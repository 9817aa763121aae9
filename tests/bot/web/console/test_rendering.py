from bot.web.console.rendering import place_points
from bot.web.console.trends import Point


async def test_chart_positions_last_minute_of_values_by_timestamp() -> None:
    history = [Point(70, 99), Point(60, 0), Point(30, 4)]
    assert place_points(history, 2, min_top=0) == [(0, 100), (50, 0), (100, 50)]
    assert place_points(history, 2, min_top=8) == [(0, 100), (50, 50), (100, 75)]
