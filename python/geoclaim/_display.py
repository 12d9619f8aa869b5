"""Texts and tables that show objects in a console or a notebook. They need no optional package."""

import html
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

MAX_ROWS, MAX_COLUMNS, MAX_LETTERS = 10, 20, 120
# A table gets no further row after so much GeoJSON, because parsing takes time.
MAX_BYTES = 8 << 20


def short(value: object) -> str:
    """Returns the start of a JSON value as text."""
    text = "" if value is None else value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return text if len(text) <= MAX_LETTERS else text[: MAX_LETTERS - 1] + "…"


def places(arguments: Mapping[str, object]) -> dict[str, str]:
    """Returns the arguments of `connect` that name a place, without the user, password and query of a URL."""
    found = {name: str(arguments[name]) for name in ("local", "brokers", "topic", "store") if arguments.get(name) is not None}
    return {name: _without_secrets(text) if "://" in text or name == "brokers" else text for name, text in found.items()}


def _without_secrets(url: str) -> str:
    # An @ after a ? can end a password, or be part of a query.
    if re.search(r"[?#].*@", url):
        return "…"
    return re.split(r"[?#]", re.sub(r"^(\w+://)?.*@", r"\1…@", url))[0]


def table(caption: str, names: Iterable[str], rows: Iterable[Iterable[object]]) -> str:
    """Returns a table in HTML."""

    def row(tag: str, values: Iterable[object]) -> str:
        return "<tr>" + "".join(f"<{tag}>{html.escape(short(value))}</{tag}>" for value in values) + "</tr>"

    body = "".join(row("td", values) for values in rows)
    return f"<table><caption>{html.escape(caption)}</caption><thead>{row('th', names)}</thead><tbody>{body}</tbody></table>"


def feature_table(features: Sequence[Mapping[str, Any]], count: int, *, has_changes: bool) -> str:
    """Returns a table of the first of `count` GeoJSON features."""
    names = list(dict.fromkeys(name for feature in features for name in feature["properties"] or ()))
    caption = f"{count} features" if len(features) == count else f"{len(features)} of {count} features"
    if len(names) > MAX_COLUMNS:
        caption, names = f"{caption}, {MAX_COLUMNS} of {len(names)} properties", names[:MAX_COLUMNS]
    rows = (
        [
            feature["id"],
            *([feature.get("geoclaim", "upsert")] if has_changes else []),
            *map((feature["properties"] or {}).get, names),
            (feature["geometry"] or {}).get("type"),
        ]
        for feature in features
    )
    return table(caption, ["feature_id", *(["change"] if has_changes else []), *names, "geometry"], rows)
