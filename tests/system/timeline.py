"""Draws the history of a run as a web page, with one row for each client."""

from __future__ import annotations

from html import escape
from pathlib import Path

from history import History

PIXELS_PER_SECOND, ROW_PIXELS, LABEL_PIXELS = 40, 22, 130
COLORS = {"ok": "#2a7", "healthy": "#2a7", "not-applied": "#e90", "degraded": "#e90", "tolerable": "#e90"}
BAD_COLOR = "#d33"


def write_timeline(history: History, title: str, path: Path) -> None:
    rows: dict[str, list[tuple[float, float, str, str]]] = {"condition": [], "events": []}
    ends = [at for at, _ in history.conditions[1:]] + [history.now()]
    for (start, condition), end in zip(history.conditions, ends):
        rows["condition"].append((start, end, condition.name.lower(), condition.name.lower()))
    for at, text in history.notes:
        rows["events"].append((at, at + 0.1, "failed" if text.startswith("FAILED") else "ok", text))
    for each in list(history.operations):
        state = each.value if each.kind == "health" else each.outcome
        rows.setdefault(each.client, []).append((each.start, each.end, state, str(each)))

    shapes = []
    for number, (name, bars) in enumerate(rows.items(), 1):
        y = number * ROW_PIXELS
        shapes.append(f'<text x="0" y="{y + 13}">{escape(name)}</text>')
        for start, end, state, text in bars:
            box = f'x="{x_of(start)}" y="{y}" width="{max(1, x_of(end) - x_of(start))}" height="16"'
            shapes.append(f'<rect {box} fill="{COLORS.get(state, BAD_COLOR)}"><title>{escape(text)}</title></rect>')
    shapes += [f'<text x="{x_of(second)}" y="13">{second} s</text>' for second in range(0, int(history.now()), 5)]

    size = f'width="{x_of(history.now()) + 20}" height="{(len(rows) + 1) * ROW_PIXELS}"'
    notes = "\n".join(f"{at:7.2f}  {text}" for at, text in history.notes)
    path.write_text(f"""<!doctype html>
<meta charset="utf-8"><title>System test</title><body style="font: 13px sans-serif">
<p>{escape(title)}</p><p>Green succeeded, orange was not applied, and red has an unknown outcome. Hover for details.</p>
<svg {size}>{"".join(shapes)}</svg><pre>{escape(notes)}</pre>
""")


def x_of(seconds: float) -> int:
    return LABEL_PIXELS + int(seconds * PIXELS_PER_SECOND)
