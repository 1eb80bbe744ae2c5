# SPDX-License-Identifier: Apache-2.0
"""Bar charts as SVG: one small panel for each workload, one bar for each engine."""
from html import escape
from textwrap import wrap

PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH, ROW_HEIGHT, COLUMNS = 420, 135, 200, 20, 2
TITLE_COLUMNS, TITLE_HEIGHT = 48, 16
Bars = list[tuple[str, float, str]]  # engine, value, label


def text(x: float, y: int, words: str, extra: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y}"{extra}>{escape(words)}</text>'


def panel(x: int, y: int, title: str, bars: Bars) -> list[str]:
    """A title of several lines grows upwards from y."""
    parts = [text(x, y + 14 - TITLE_HEIGHT * i, line, ' font-weight="bold"')
             for i, line in enumerate(reversed(wrap(title, TITLE_COLUMNS)))]
    longest = max(value for _, value, _ in bars)
    for engine, value, label in bars:
        y += ROW_HEIGHT
        width = BAR_WIDTH * value / longest
        colour = "#c8551b" if engine == "kiln" else "#9aa5b1"
        parts += [
            text(x, y + 14, engine),
            f'<rect x="{x + LABEL_WIDTH}" y="{y + 2}" width="{width:.0f}" height="15" '
            f'fill="{colour}"/>',
            text(x + LABEL_WIDTH + width + 6, y + 14, label),
        ]
    return parts


def chart(panels: list[tuple[str, Bars]]) -> str:
    """`panels` is a list of (title, bars)."""
    parts, y = [], 12
    for first in range(0, len(panels), COLUMNS):
        row = panels[first:first + COLUMNS]
        y += TITLE_HEIGHT * (max(len(wrap(title, TITLE_COLUMNS)) for title, _ in row) - 1)
        for column, (title, bars) in enumerate(row):
            parts += panel(16 + column * PANEL_WIDTH, y, title, bars)
        y += ROW_HEIGHT * (max(len(bars) for _, bars in row) + 1) + 16
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{COLUMNS * PANEL_WIDTH + 16}" '
        f'height="{y}" font-family="sans-serif" font-size="13" fill="#1f2933">',
        '<rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])
