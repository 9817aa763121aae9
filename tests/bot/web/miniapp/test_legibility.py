"""Every emoji of every theme can be seen on every mark."""

from base64 import b64encode
from itertools import chain
from math import ceil
from typing import Final

import pytest
from playwright.async_api import Browser

from engine.game.themes import THEMES
from testbed.browser import MiniAppPlayer

pytestmark = pytest.mark.slow


MIN_PIXELS: Final = 40
"""Minimum number of high-contrast pixels in a 40 px tile. A visible outline exceeds this."""
_DRAW_TILES: Final = """([emoji, marks]) => {
    const tiles = marks.flatMap(mark => emoji.map(each => `<i class="${mark}">${each}</i>`));
    document.body.innerHTML = `<div class="row">${tiles.join("")}</div><style>
        body { display: block; }
        .row { --cell: 40px; display: flex; flex-wrap: wrap; height: auto; }
        .row i { border-color: transparent; box-shadow: none; }
        .absent::after { display: none; }
    </style>`;
}"""
# https://www.w3.org/TR/WCAG22/#non-text-contrast asks for 3:1.
_COUNT_CONTRASTING_PIXELS: Final = """async png => {
    const file = await fetch(`data:image/png;base64,${png}`);
    const picture = await createImageBitmap(await file.blob());
    const canvas = new OffscreenCanvas(picture.width, picture.height).getContext("2d");
    canvas.drawImage(picture, 0, 0);
    const linear = value => ((value / 255 + 0.055) / 1.055) ** 2.4;
    const luminance = ([r, g, b]) => 0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b);
    return [...document.querySelectorAll(".row i")].map(tile => {
        const { x, y } = tile.getBoundingClientRect();
        const ground = luminance(canvas.getImageData(x + 20, y + 3, 1, 1).data);
        const { data } = canvas.getImageData(x + 6, y + 6, 28, 28);
        let count = 0;
        for (let start = 0; start < data.length; start += 4) {
            const ratio = (luminance(data.subarray(start)) + 0.05) / (ground + 0.05);
            if (ratio >= 3 || ratio <= 1 / 3) count++;
        }
        return [`${tile.textContent} ${tile.className}`, count];
    });
}"""


async def test_every_emoji_has_enough_contrast_on_hint_colours_in_both_themes(
    address: str, browser: Browser
) -> None:
    viewport = {"width": 1_000, "height": 1_040}
    ana = await MiniAppPlayer.open(browser, address, viewport=viewport, bypass_csp=True)
    emoji = list(chain.from_iterable(theme.emoji for theme in THEMES.values()))
    await ana.page.evaluate(_DRAW_TILES, [emoji, ["", "in_place", "elsewhere", "absent"]])
    # Tiles outside the viewport would be missing from the screenshot, and look illegible.
    bottom = await ana.page.locator(".row i").last.evaluate("i => i.getBoundingClientRect().bottom")
    await ana.page.set_viewport_size({"width": viewport["width"], "height": ceil(bottom)})
    for colours in ("light", "dark"):
        await ana.page.emulate_media(color_scheme=colours)
        png = b64encode(await ana.page.screenshot()).decode()
        counts = await ana.page.evaluate(_COUNT_CONTRASTING_PIXELS, png)
        faint = {tile: count for tile, count in counts if count < MIN_PIXELS}
        assert faint == {}, f"these emoji have too little contrast in {colours} mode; choose others"
