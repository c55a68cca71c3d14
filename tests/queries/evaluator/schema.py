"""The indexes and the random states of tickets, agents and teams."""
# ruff: noqa: RUF001 - the texts use look-alike characters on purpose

from datetime import UTC, datetime, timedelta, timezone
from random import Random
from typing import Any

# Each set declares the types in `terms.TYPES`, so that replacing it changes no result.
INDEX_SETS = [
    {
        "text": "title words, body words",
        "byStatus": "status, price plaintext",
        "byRequester": "requester, _created plaintext",
        "byAssignee": "assignee, _created plaintext",
        "byLabel": "labels[]",
        "byEmail": "email nocase",
        "byDue": "due timestamp plaintext, cost decimal plaintext",
        "byUpdate": "_updated plaintext",
    },
    {
        "text": "status, title words, body words, _created desc plaintext",
        "comments": "comments[].text words",
        "byStatus": "status plaintext, price desc plaintext, cost decimal plaintext",
        "byRequester": "requester, price plaintext",
        "byAssignee": "assignee plaintext",
        "byLabel": "labels[] plaintext, price plaintext",
        "bySku": "items[].sku plaintext",
        "byEmail": "email nocase plaintext, due timestamp plaintext",
    },
    {
        "text": "body words plaintext, title words plaintext, price plaintext",
        "byStatus": "status, due timestamp plaintext, _updated desc plaintext",
        "byRequester": "requester plaintext, labels[] plaintext",
        "byAssignee": "assignee, price plaintext",
        "byLabel": "labels[], price desc plaintext",
        "byEmail": "email nocase desc plaintext, status plaintext",
        "byPrice": "price plaintext, cost decimal",
        "byCreation": "_created desc plaintext",
    },
]

# An index cuts values at 1,024 bytes, so the values with this prefix differ only in the state.
LONG = "y" * 1100
AGENTS = ["ada", "bob", "Ada", "7", "true", "ö 😀"]
TEAMS = ["red", "blue", "1"]
LABELS = ["a", "b", "c", "A", 1, f"{LONG}a", f"{LONG}b"]
WORDS = [
    *["paper", "Paper", "papers", "jam", "JAMMED", "ja", "print", "printer", "Printers", "a", "or"],
    *["O'Neil", "o’neil’s", "ONeil", "neil", "l'homme", "homme", "'cafe'"],
    *["Café", "cafe", "CAFE\u0301", "Straße", "STRASSE", "ｐｒｉｎｔ", "naïve", "Ångström"],
    *["Привет", "ΟΔΟΣ", "οδός", "42", "420", "ada@example.com", "e-mail", "mail", "example"],
    *["internationalisation", "internationalization", "international", f"{LONG}a", f"{LONG}b"],
    *["打印机", "打印", "印刷机", "打印机卡纸了", "プリンター", "ﾌﾟﾘﾝﾀｰ", "紙が詰まる", "프린터"],
    *["🔥", "👍", "👍🏽", "❤️"],
]
SEPARATORS = [" ", " ", " ", ", ", ". ", "\n", " - ", "/", "。"]
# Changes of daylight saving time in `ZONES`, of which one is at midnight, and a new year.
INSTANTS = [
    "2024-03-31T01:00:00Z",
    "2024-10-27T01:00:00Z",
    "2024-11-03T06:00:00Z",
    "2018-11-04T03:00:00Z",
    "2021-01-01T00:00:00Z",
]
# The node has its own time zone database, so avoid zones whose rules have changed recently.
ZONES = [
    *["Europe/Berlin", "America/New_York", "America/Sao_Paulo"],
    *["Asia/Kathmandu", "+05:30", "-08:00", "UTC", None],
]
SCALARS = {
    "status": ["open", "open", "open", "closed", "new", "Open", f"{LONG}a", f"{LONG}b"],
    "requester": ["ada", "bob", "cy", "Ada", "x' OR '1'='1"],
    "assignee": [*AGENTS, "ada", "bob", "nobody", 7, 8, True, "", "k" * 600],
    "email": [
        *["ada@x.org", "ADA@X.org", "Bob@x.org", "bob@x.org", "Zoë@x.org", "ZOË@x.org"],
        *["zoe@x.org", "Юля@x.org", "юля@x.org", f"{LONG}A", f"{LONG.upper()}a", f"{LONG}b"],
    ],
    "price": [-3, 0, 1, 1.0, 2, 5, 8, 13, 40, 0.1, 0.2, 2.75, "12.5"],
    "cost": [1, "1.00", "19.99", "-0.01", 0.3, 2**62 + 1, "100"],
}
# Values that are stored, but with which no query compares.
ODD = {"assignee": [{}], "email": [42, {}], "cost": ["n/a"], "due": ["soon", True]}


def random_text(rng: Random, most: int) -> str:
    count = rng.randint(1, most)
    return "".join(rng.choice(WORDS) + rng.choice(SEPARATORS) for _ in range(count))


def random_time(rng: Random) -> datetime:
    if rng.random() < 0.4:
        return datetime.now(UTC) + timedelta(hours=rng.uniform(-1, 1) ** 3 * 2000)
    minutes = rng.choice([0, 30, 60, 90, 600, 1380, 1440]) * rng.choice([-1, 1])
    offset = timedelta(minutes=minutes, milliseconds=rng.choice([0, -1]))
    return datetime.fromisoformat(rng.choice(INSTANTS)) + offset


def random_due(rng: Random) -> str | int:
    time = random_time(rng)
    return rng.choice(
        [
            time.isoformat(),
            time.astimezone(timezone(timedelta(hours=-7))).isoformat(),
            time.replace(tzinfo=None).isoformat(),
            round(time.timestamp() * 1000),
        ]
    )


def random_ticket(rng: Random) -> dict[str, Any]:
    def some(values: list[Any]) -> list[Any]:
        return rng.choices(values, k=rng.randrange(4))

    ticket = {name: rng.choice(values) for name, values in SCALARS.items()} | {
        "title": random_text(rng, 4),
        "body": rng.choice([random_text(rng, 12)] * 6 + [42, [random_text(rng, 3), "jam", 420]]),
        "comments": [{"text": random_text(rng, 3)} for _ in range(rng.randrange(3))],
        "due": random_due(rng),
        "labels": some([*LABELS, "a", "b", None]),
        "watchers": some([*AGENTS, "nobody", 7, None, {}]),
        "items": [{"sku": it, "quantity": rng.choice([1, 2, 0.5, None])} for it in some("xyz")],
    }
    if rng.random() < 0.004:
        ticket["labels"] += [f"l{number % 1050}" for number in range(1100)]
    for name in ticket:
        if rng.random() < 0.12:
            ticket[name] = rng.choice([None, *ODD.get(name, [])])
    return {name: value for name, value in ticket.items() if rng.random() < 0.95}


def oversized_ticket(rng: Random) -> dict[str, Any]:
    """Returns a ticket with too many words and labels for an index entry each."""
    body = random_text(rng, 5) + " ".join(f"w{number}" for number in range(8200))
    labels = [*range(2, 1100), rng.choice(LABELS)]
    return random_ticket(rng) | {"status": "open", "body": body, "labels": labels}


def random_agent(rng: Random) -> dict[str, Any]:
    return {"name": random_text(rng, 1), "team": rng.choice([*TEAMS, 1, "none", None])}


def random_team(rng: Random) -> dict[str, Any]:
    return {"name": random_text(rng, 1)}
