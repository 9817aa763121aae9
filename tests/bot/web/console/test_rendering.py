from bot.web.console.rendering import Trends


async def test_plot_places_the_values_of_the_last_minute_by_their_time() -> None:
    trends = Trends(iter([0, 10, 40, 70]).__next__)
    lines = [trends.extend_line("Waiting", value) for value in (99, 0, 4, 2)]
    assert lines[-1] == [(0, 100), (50, 0), (100, 50)]
