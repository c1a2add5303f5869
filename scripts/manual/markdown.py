"""Prose, lists and tables in Markdown."""

import re


def prose(text: str) -> str:
    """Returns text as one line of Markdown. Only the parts outside of backticks need escapes."""
    parts = " ".join(text.split()).split("`")
    parts[::2] = [re.sub(r"([<*])", r"\\\1", part) for part in parts[::2]]
    return "`".join(parts)


def bullets(items: list[str]) -> str:
    return "\n".join(f"- {item}" for item in items)


def table(head: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [head, *rows]]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])
