# SPDX-License-Identifier: Apache-2.0
"""Bar charts as SVG: one small panel for each workload, one bar for each engine."""
from html import escape

PANEL_WIDTH, LABEL_WIDTH, BAR_WIDTH, ROW_HEIGHT, COLUMNS = 380, 90, 210, 22, 2


def text(x, y, words, extra=""):
    return f'<text x="{x:.0f}" y="{y}"{extra}>{escape(words)}</text>'


def panel(x, y, title, bars):
    """`bars` is a list of (engine, value, label)."""
    parts = [text(x, y + 14, title, ' font-weight="bold"')]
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


def chart(panels):
    """`panels` is a list of (title, bars)."""
    parts, y = [], 12
    for first in range(0, len(panels), COLUMNS):
        row = panels[first:first + COLUMNS]
        for column, (title, bars) in enumerate(row):
            parts += panel(16 + column * PANEL_WIDTH, y, title, bars)
        y += ROW_HEIGHT * (max(len(bars) for _, bars in row) + 1) + 16
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{COLUMNS * PANEL_WIDTH + 16}" '
        f'height="{y}" font-family="sans-serif" font-size="13" fill="#1f2933">',
        '<rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])
