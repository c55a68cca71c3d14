"""Reads tests/languages/values.toml, and compares JSON values by what they mean."""

import base64
import json
import re
import tomllib
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from fractions import Fraction

from language_hosts import FOLDER

TIMESTAMP = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d)?")
DURATION = re.compile(
    r"(?P<sign>-?)P(?:(?P<months>-?\d+)M)?(?:(?P<weeks>-?\d+)W)?(?:(?P<days>-?\d+)D)?"
    r"(?:T(?:(?P<hours>-?\d+)H)?(?:(?P<minutes>-?\d+)M)?(?:(?P<seconds>-?[\d.]+)S)?)?"
)
SECONDS = {"weeks": 604800, "days": 86400, "hours": 3600, "minutes": 60, "seconds": 1}


def parse(text):
    return json.loads(text, parse_float=Decimal)


def timestamp(text):
    whole, fraction, zone = TIMESTAMP.fullmatch(text).groups()
    since = datetime.fromisoformat(whole + (zone or "Z")) - datetime(1970, 1, 1, tzinfo=UTC)
    return since // timedelta(seconds=1) + Fraction(fraction or 0), zone is not None


def duration(text):
    parts = DURATION.fullmatch(text).groupdict("0")
    sign = -1 if parts["sign"] else 1
    seconds = sum(Fraction(parts[unit]) * length for unit, length in SECONDS.items())
    return sign * int(parts["months"]), sign * seconds


MEANINGS = {
    "at": timestamp,
    "span": duration,
    # Another SDK may refuse an integer that is written as a string or with a fraction.
    "whole": lambda number: (type(number), number),
    "real": lambda number: (isinstance(number, str), float(number)),
    "price": Decimal,
    "bytes": lambda text: base64.b64decode(text, validate=True),
    "ranking": lambda entries: list(entries.items()),
}


def meaning(sample):
    """Returns a form of a sample that is equal for all valid encodings of its values."""
    return {
        field: MEANINGS.get(field, lambda same: same)(value)
        for field, value in sample.items()
        if value is not None
    }


@dataclass(frozen=True)
class Row:
    name: str
    field: str
    json: str
    refused: tuple = ()
    shortened: dict | None = None

    def sample(self):
        return f'{{"{self.field}": {self.json}}}'

    def after(self, *languages):
        """Returns the meaning of the sample after these languages have read and written it."""
        shorter = [text for name, text in (self.shortened or {}).items() if name in languages]
        return meaning({self.field: parse(min([self.json, *shorter], key=len))})


ROWS = [
    Row(name, field, **row)
    for field, rows in tomllib.loads((FOLDER / "values.toml").read_text("utf-8")).items()
    for name, row in rows.items()
]
