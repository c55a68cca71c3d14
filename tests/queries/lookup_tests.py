"""Lookups with unusual keys and under access rules, and queries that run as another principal."""

import json

import pytest

from deployment import SECURED, CallError, Client, Deployment
from subscription import Subscription

ASSIGNED = "SELECT _key, Agent.name AS agent FROM Ticket JOIN Agent ON assignee"
TICKET = {
    "indexes": {"byRequester": "requester"},
    "queries": {
        "assigned": ASSIGNED,
        "teams": "SELECT _key, Team.name AS team JOIN Agent ON assignee JOIN Team ON Agent.team",
        "mine": f"{ASSIGNED} WHERE requester = :subject",
        "ofTeam": "SELECT _key WHERE requester = :claim.team",
    },
}


def column(page: dict, name: str) -> list:
    return [row[name] for row in page["rows"]]


def start_help_desk(app: Deployment, **settings: str) -> Client:
    client = app.start(**settings)
    app.host(Ticket=TICKET, Agent={}, Team={})
    app.load("Team", {"red": {"name": "Red"}})
    app.load("Agent", {key: {"name": key.title(), "team": "red"} for key in ["eve", "spy"]})
    tickets = {"1": ("ada", "eve"), "2": ("ada", "spy"), "3": ("bob", "eve")}
    app.load("Ticket", {key: {"requester": r, "assignee": a} for key, (r, a) in tickets.items()})
    return client


def test_a_key_that_names_no_actor_gives_null_and_keeps_the_row(app: Deployment) -> None:
    client = app.start()
    app.host(Ticket=TICKET, Agent={}, Team={})
    names = ["eve", "7", "1.5", "true", "null", "gone", "a/b"]
    app.load("Agent", {key: {"name": key} for key in names})
    client.call("Agent/gone/remove")
    keys = ["eve", 7, 1.5, True, "a/b", "EVE", "eve ", "gone", None, "", "k" * 600, "\0", {"a": 7}]
    found = ["eve", "7", "1.5", "true", "a/b", *[None] * 8]
    app.load("Ticket", {f"{number:02}": {"assignee": key} for number, key in enumerate(keys)})
    assert column(client.call("Ticket:assigned"), "agent") == found
    client.call("Ticket/00/set", watchers=[*keys, "eve"])
    watchers = "SELECT Agent.name AS names FROM Ticket JOIN Agent ON watchers[] WHERE _key = '00'"
    assert client.rows(watchers) == [{"names": [*found, "eve"]}]
    assert sorted(client.states("Agent")) == sorted(set(names) - {"gone"})


def test_a_lookup_that_cannot_work_is_an_error(app: Deployment) -> None:
    client = start_help_desk(app)
    nine = " ".join(f"JOIN Agent AS a{number} ON assignee" for number in range(9))
    for sql, error in [
        (f"{ASSIGNED} WHERE Agent.name = 'Eve'", r"INVALID_QUERY.*column \d+"),
        (f"{ASSIGNED} ORDER BY Agent.name", r"INVALID_QUERY.*column \d+"),
        (f"SELECT _key FROM Ticket {nine}", "INVALID_QUERY.*(8|eight)"),
        ("SELECT Nobody.name FROM Ticket JOIN Nobody ON assignee", "Nobody"),
    ]:
        with pytest.raises(CallError, match=error):
            client.page(sql, allowScan=True)


def test_a_lookup_shows_only_the_actors_that_the_caller_may_see(app: Deployment) -> None:
    admin = start_help_desk(app, **SECURED)
    ada = admin.create_user("ada", "caller", "--on", "Ticket")
    viewer = admin.create_user("viewer", "viewer", "--on", "Ticket")
    with Subscription(ada, "/Ticket:assigned") as live:

        def expect(*names: str | None) -> None:
            assert column(ada.call("Ticket:assigned"), "agent") == list(names)
            live.wait(lambda page: column(page, "agent") == list(names))

        expect(None, None, None)
        admin.run("access", "allow", "key:ada", "caller", "Agent", "--action", "mine")
        expect(None, None, None)
        admin.run("access", "allow", "key:ada", "caller", "Agent", "--action", "assigned")
        expect("Eve", "Spy", "Eve")
        admin.run("access", "deny", "key:ada", "caller", "Agent/spy")
        expect("Eve", None, "Eve")

    # A visible team must not reveal the field of a hidden agent.
    admin.run("access", "allow", "key:ada", "caller", "Team")
    assert column(ada.call("Ticket:teams"), "team") == [None, None, None]
    admin.run("access", "allow", "key:ada", "viewer", "Agent/eve")
    assert column(ada.call("Ticket:teams"), "team") == ["Red", None, "Red"]
    assert column(viewer.page(ASSIGNED), "agent") == [None, None, None]
    admin.run("access", "allow", "key:viewer", "viewer", "Agent/s*")
    assert column(viewer.page(ASSIGNED), "agent") == [None, "Spy", None]


def test_subscribers_who_may_see_different_agents_share_no_result(app: Deployment) -> None:
    admin = start_help_desk(app, **SECURED)
    users = [admin.create_user(name, "caller", "--on", "Ticket") for name in ["ada", "bob"]]
    admin.run("access", "allow", "key:ada", "caller", "Agent")
    ada, bob = (app.enter_context(Subscription(user, "/Ticket:assigned")) for user in users)
    admin.call("Ticket/4/set", assignee="spy")
    ada.wait(lambda page: column(page, "agent") == ["Eve", "Spy", "Eve", "Spy"])
    bob.expect_keys("1", "2", "3", "4")
    assert {name for page in bob.pages for name in column(page, "agent")} == {None}


def test_only_an_admin_can_run_a_query_as_a_user_and_gets_that_users_result(
    app: Deployment,
) -> None:
    admin = start_help_desk(app, **SECURED)
    ada = admin.create_user("ada", "caller", "--on", "Ticket", "--action", "mine")
    admin.run("access", "allow", "key:ada", "caller", "Agent/eve")
    as_ada = admin.with_headers({"callboard-run-as": "key:ada"})
    rows = [{"key": "1", "agent": "Eve"}, {"key": "2", "agent": None}]
    assert as_ada.call("Ticket:mine")["rows"] == ada.call("Ticket:mine")["rows"] == rows
    with Subscription(as_ada, "/Ticket:mine") as live:
        live.expect(rows)
        admin.run("access", "deny", "key:ada", "caller", "Ticket/2")
        live.expect(rows[:1])
    for client in (ada, as_ada):
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            client.call("Ticket:assigned")
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            client.page(ASSIGNED)

    for role in ["caller", "viewer", "operator"]:
        user = admin.create_user(role, role).with_headers({"callboard-run-as": "key:ada"})
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            user.call("Ticket:mine")
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            Subscription(user, "/Ticket:mine")
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        ada.with_headers({"callboard-explain": "true"}).call("Ticket:mine")


def test_a_query_can_run_with_the_groups_and_claims_of_a_user(app: Deployment) -> None:
    admin = start_help_desk(app, **SECURED)
    admin.run("access", "allow", "group:support", "caller", "Ticket")

    def keys(**user: object) -> list[str]:
        header = {"callboard-run-as": json.dumps({"principal": "jwt:cy", **user})}
        return column(admin.with_headers(header).call("Ticket:ofTeam"), "key")

    assert keys(groups=["support"], claims={"team": "bob"}) == ["3"]
    for user in [{"claims": {"team": "bob"}}, {"groups": ["support"]}]:
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            keys(**user)
    with pytest.raises(CallError, match="INVALID_ARGUMENT"):
        admin.with_headers({"callboard-run-as": "{"}).call("Ticket:mine")
    as_cy = admin.with_headers({"callboard-run-as": "jwt:cy"})
    with pytest.raises(CallError, match="only a query accepts"):
        as_cy.call("Ticket/1/set")
    with pytest.raises(CallError, match="only a query accepts"):
        Subscription(as_cy, "/Ticket/1/:log")
