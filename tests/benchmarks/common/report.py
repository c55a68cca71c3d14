"""Prints the results."""

from collections.abc import Sequence
from statistics import median


def row(name: str, value: str = "") -> None:
    print(f"{name:<48}{value}".rstrip(), flush=True)


def spread(values: Sequence[float], unit: str, digits: int = 2) -> str:
    """Formats the median and the range."""
    style = f",.{digits}f"
    return f"{median(values):{style}} {unit} ({min(values):{style}} to {max(values):{style}})"
