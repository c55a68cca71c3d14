"""Text search on one node: unusual input, relevance, access rules and encryption."""
# ruff: noqa: RUF001 - the texts use look-alike characters on purpose

from random import Random

import pytest

from deployment import ENCRYPTED, SECURED, SEED, CallError, Client, Deployment

TICKET = {
    "indexes": {"text": "title words, body words"},
    "queries": {
        "search": "SELECT _key, _score AS score WHERE SEARCH(title, body, :text)",
        "hits": "SELECT COUNT(*) WHERE SEARCH(title, body, :text)",
        "optional": "SELECT _key WHERE (:text IS NULL OR SEARCH(title, :text))",
    },
}
TITLES = {
    "jam": "Paper jam in the Café",
    "jammed": "The paper has jammed",
    "or": "jam or tray",
    "quote": 'O\'Brien said "100% done"; DROP TABLE',
    "apostrophe": "O’Neil’s lunch at McDonald`s",
    "none": "McDonalds",
    "mail": "E-mail ada@example.com, Hauptstraße 7",
    "fire": "On 🔥 again 👍🏽",
    "family": "👨‍👩‍👧 🇩🇪",
    "chinese": "我的打印机坏了",
    "japanese": "プリンターが動かない",
    "korean": "프린터가 고장났어요",
    "thai": "เครื่องพิมพ์เสีย",
}
# The keys that each search text finds.
FOUND = {
    "paper jam": "jam jammed",
    "jam paper": "jam",
    '"paper jam"': "jam",
    "“paper jam”": "jam",
    '"jam paper"': "",
    '"paper ja"': "",
    '"paper ja': "jam",
    'paper "jam"': "jam",
    "-paper": "jam jammed",
    "jam OR tray": "or",
    "jam AND NOT tray": "",
    "ja*": "jam jammed or",
    "title:jam": "",
    **dict.fromkeys(["o'brien", "O’Brien said", "o´brien", "obrien said", "brien"], "quote"),
    **dict.fromkeys(["mcdonald's", '"mcdonalds"'], "apostrophe none"),
    '"mcdonald"': "apostrophe",
    '"o\'neil lunch"': "apostrophe",
    "oneillunch": "",
    "100%": "quote",
    "'; DROP TABLE --": "quote",
    "ＣＡＦＥ": "jam",
    "hauptstrasse": "mail",
    "example": "mail",
    "ada@example.com e-mail": "mail",
    "example@ada": "",
    "🔥": "fire",
    "👍🏻": "fire",
    "👎": "",
    "👨‍👩‍👧": "family",
    "🇩🇪": "family",
    "🇩🇰": "",
    "打印机": "chinese",
    "印": "chinese",
    "机打": "",
    "ﾌﾟﾘﾝﾀｰ": "japanese",
    "動か": "japanese",
    "린터": "korean",
    "พิมพ์": "thai",
    **dict.fromkeys(["", " \n", '"', '""', '"""', "?!. -- %_*\\", "\0", "\u0301"], ""),
}
STORES = pytest.mark.parametrize("settings", [{}, ENCRYPTED], ids=["plain", "encrypted"])


def scores(client: Client, text: str | None) -> dict[str, float]:
    page = client.call("Ticket:search", text=text, pageSize=1000)
    return {row["key"]: row["score"] for row in page["rows"]}


@STORES
def test_the_content_of_a_search_box_is_never_syntax(app: Deployment, settings: dict) -> None:
    client = app.start(**settings)
    app.host(Ticket=TICKET)
    app.load("Ticket", {key: {"title": title} for key, title in TITLES.items()})
    assert {text: " ".join(sorted(scores(client, text))) for text in FOUND} == FOUND
    assert scores(client, None) == {}
    assert len(client.call("Ticket:optional")["rows"]) == len(TITLES)


def test_a_search_text_over_a_limit_fails_with_that_limit(app: Deployment) -> None:
    client = app.start()
    app.host(Ticket=TICKET)
    words = [f"w{number}" for number in range(5000)]
    client.call("Ticket/long/set", body=" ".join(words))
    assert list(scores(client, " ".join(words[:256]))) == ["long"]
    assert scores(client, "x" * 16 * 1024) == {}
    for text, limit in [
        (" ".join(words[:257]), "256"),
        ("a " * 5000, "256"),
        ("".join(map(chr, range(0x4E00, 0x4E00 + 257))), "256"),
        (" ".join(words), "16 KiB|16,?384|256"),
        ("x" * (16 * 1024 + 1), "16 KiB|16,?384"),
    ]:
        with pytest.raises(CallError, match=f"INVALID_ARGUMENT.*({limit})"):
            scores(client, text)


def test_a_text_that_fills_the_largest_state_is_searched_to_its_end(app: Deployment) -> None:
    client = app.start()
    app.host(Ticket=TICKET)
    size = 2 * 1024 * 1024 - 100
    bodies = {
        "distinct": " ".join(f"word{number:011}" for number in range(size // 16)),
        "repeated": "internationally " * (size // 16),
        "unbroken": "z" * size,
    }
    app.load("Ticket", {key: {"body": f"{body} last {key}"} for key, body in bodies.items()})
    assert sorted(scores(client, "last")) == sorted(bodies)
    assert list(scores(client, '"word00000131000 word00000131001"')) == ["distinct"]
    assert list(scores(client, "zzzz")) == ["unbroken"]
    client.call("Ticket/distinct/set", body="short")
    assert list(scores(client, "short")) == ["distinct"]
    assert scores(client, "word00000131000") == {}


def test_a_score_follows_the_rules_of_relevance_and_ignores_other_actors(app: Deployment) -> None:
    print(f"CALLBOARD_QUERIES_SEED={SEED}")
    rng = Random(SEED)
    client = app.start()
    app.host(Ticket=TICKET)

    def text(*words: str, length: int) -> str:
        filler = [f"f{rng.randrange(100):02}" for _ in range(length - len(words))]
        return " ".join(rng.sample([*words, *filler], length))

    tickets = {}
    for number in range(20):
        length = rng.randint(4, 60)
        jams = ["jam"] * rng.randint(1, 3)
        plain = text(*jams, length=length)
        other = text(length=length)
        tickets |= {
            f"plain{number}": {"title": plain, "body": other},
            f"frequent{number}": {"title": text(*jams, "jam", length=length), "body": other},
            f"longer{number}": {"title": text(*jams, length=length * 2), "body": other},
            f"later{number}": {"title": other, "body": plain},
            f"prefix{number}": {"title": plain.replace("jam", "jams"), "body": other},
        }
    app.load("Ticket", tickets)
    score = scores(client, "jam")
    for n in range(20):
        assert score[f"frequent{n}"] > score[f"plain{n}"]
        for worse in ["longer", "later", "prefix"]:
            assert score[f"plain{n}"] > score[f"{worse}{n}"], tickets[f"{worse}{n}"]
    app.load("Ticket", {f"new{n}": {"title": text("jam", length=9)} for n in range(100)})
    assert scores(client, "jam").items() > score.items()
    best = client.keys("FROM Ticket WHERE SEARCH(title, body, 'jam') LIMIT 7", pageSize=3)
    assert best == list(scores(client, "jam"))[:7]


def test_a_ranking_over_the_scan_budget_is_partial(app: Deployment) -> None:
    client = app.start()
    app.host(Ticket=TICKET)
    app.load("Ticket", {str(n): {"title": f"common rare{n}x"} for n in range(300)})
    client.run("indexes", "list", "--wait")
    search = "SELECT _key FROM Ticket WHERE SEARCH(title, :text)"
    common = client.page(search, parameters={"text": "common"}, scanBudget=50)
    assert (common["partial"], bool(common["rows"])) == (True, True)
    for text in ["common rare7x", "rare7x common"]:
        rare = client.page(search, parameters={"text": text}, scanBudget=50)
        assert (rare["partial"], rare["rows"]) == (False, [{"key": "7"}])


def test_a_search_finds_and_counts_only_the_actors_that_the_caller_may_see(app: Deployment) -> None:
    admin = app.start(**SECURED)
    app.host(Ticket=TICKET)
    north = admin.create_user("north", "caller", "--on", "Ticket/n*")
    guest = admin.create_user("guest", "caller", "--on", "Ticket", "--action", "hits")
    titles = {"n1": "a jam in the north", "n2": "jam", "s1": "jam jam", "s2": "secret"}
    app.load("Ticket", {key: {"title": title} for key, title in titles.items()})
    everything = scores(admin, "jam")
    assert scores(north, "jam") == {key: everything[key] for key in ["n1", "n2"]}
    assert north.call("Ticket:search", text="secret") == north.call("Ticket:search", text="absent")
    counts = [who.call("Ticket:hits", text="jam")["rows"] for who in (north, guest)]
    assert counts == [[{"count": 2}], [{"count": 3}]]
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        scores(guest, "jam")


def test_the_database_of_an_encrypted_store_contains_no_indexed_word(app: Deployment) -> None:
    client = app.start(**ENCRYPTED)
    indexes = {"a": "title words", "b": "city words plaintext", "c": "email nocase"}
    app.host(Ticket={"indexes": indexes})
    client.call("Ticket/a/set", title="Xylophone 打印机", city="Timbuktu", email="Quagmire@x.org")
    for condition in [
        "SEARCH(title, 'x')",
        "SEARCH(title, '打印 xylop')",
        "SEARCH(city, 'timb')",
        "email = 'QUAGMIRE@X.ORG'",
    ]:
        assert client.keys(f"FROM Ticket WHERE {condition}") == ["a"]
    stored = b"".join(path.read_bytes() for path in app.nodes[0].data.glob("store.db*")).lower()
    words = ["timbuktu", "xyloph", "打印", "quagmire"]
    assert [word for word in words if word.encode() in stored] == ["timbuktu"]
