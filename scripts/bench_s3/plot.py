"""Draws the cells as small panels of bars. The picture has its own background, so it suits light and dark pages."""

from dataclasses import dataclass
from html import escape

from cells import KIB, Cell, Row, number, size_text

COLUMNS, MARGIN, NAMES_WIDTH, PANEL_WIDTH, BAR_WIDTH, LINE_HEIGHT = 4, 16, 76, 196, 124, 17
WIDTH = 2 * MARGIN + NAMES_WIDTH + COLUMNS * PANEL_WIDTH
OWN, RIVAL, INK, FAINT = "#1f6f8b", "#b0b7bd", "#1f2328", "#59636e"
CPU_CELL = Cell("put", 4 * KIB, 64)


@dataclass
class Panel:
    title: str
    unit: str
    # Figure of each store, or None if it has failed.
    values: list[float | None]


def _text(x: float, y: float, words: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{" " * bool(style)}{style}>{escape(words)}</text>'


def _place(cell: Cell) -> tuple[object, ...]:
    return cell.group, not cell.size, cell.size, cell.operation != "put", cell.clients


def _panels(results: dict[Cell, dict[str, Row]], names: list[str], keys: int) -> list[Panel]:
    def values(cell: Cell, figure: str, factor: float) -> list[float | None]:
        return [None if row.failure else row.median(figure) * factor for row in (results[cell][name] for name in names)]

    def title(cell: Cell) -> str:
        return f"{cell.operation.upper()} {size_text(cell.size)}, {cell.clients} client{'s' * (cell.clients > 1)}"

    panels = []
    for cell in sorted(results, key=_place):
        if cell.group == "range":
            heading = f"Range of {size_text(cell.size)}, {'cold' if cell.is_cold else 'warm'}"
            panels.append(Panel(heading, "requests a second", values(cell, "rate", 1)))
        elif cell.group == "freeze":
            continue
        elif cell.operation == "list":
            panels.append(Panel(f"List of {keys:,} keys", "thousand keys a second", values(cell, "rate", keys / 1e3)))
        elif cell.size <= 4 * KIB:
            panels.append(Panel(title(cell), "requests a second", values(cell, "rate", 1)))
        else:
            panels.append(Panel(title(cell), "MB a second", values(cell, "rate", cell.size / 1e6)))
    if CPU_CELL in results:
        panels.append(Panel(title(CPU_CELL), "CPU ms each; shorter is better", values(CPU_CELL, "cpu_millis", 1)))
    return panels


def _bars(panel: Panel, x: int, y: int, names: list[str]) -> list[str]:
    parts = [_text(x, y, panel.title, 'font-weight="bold"'), _text(x, y + 15, panel.unit, f'fill="{FAINT}"')]
    longest = max((value or 0 for value in panel.values), default=0) or 1
    for place, (name, value) in enumerate(zip(names, panel.values, strict=True)):
        top, width = y + 23 + place * LINE_HEIGHT, BAR_WIDTH * (value or 0) / longest
        colour = OWN if name == "ringway" else RIVAL
        parts.append(f'<rect x="{x}" y="{top}" width="{width:.1f}" height="13" fill="{colour}"/>')
        parts.append(_text(x + width + 4, top + 11, "failed" if value is None else number(value)))
    return parts


def svg(results: dict[Cell, dict[str, Row]], titles: dict[str, str], keys: int, facts: list[str]) -> str:
    """Returns the picture. `titles` names the stores, and `facts` are the lines below the panels."""
    names = list(titles)
    heading = "S3 on three nodes, all on one machine; longer bars are better"
    parts, y = [_text(MARGIN, 28, heading, 'font-size="15" font-weight="bold"')], 58
    panels = _panels(results, names, keys)
    for first in range(0, len(panels), COLUMNS):
        parts += [_text(MARGIN, y + 34 + place * LINE_HEIGHT, titles[name]) for place, name in enumerate(names)]
        for column, panel in enumerate(panels[first : first + COLUMNS]):
            parts += _bars(panel, MARGIN + NAMES_WIDTH + column * PANEL_WIDTH, y, names)
        y += 50 + len(names) * LINE_HEIGHT
    parts += [_text(MARGIN, y + place * LINE_HEIGHT, fact, f'fill="{FAINT}"') for place, fact in enumerate(facts)]
    height = y + len(facts) * LINE_HEIGHT
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
        f'font-family="sans-serif" font-size="12" fill="{INK}">'
    )
    return "\n".join([head, '<rect width="100%" height="100%" rx="6" fill="white"/>', *parts, "</svg>\n"])
