"""Tests `callboard store check` on real servers."""

import json
import signal
import subprocess

import pytest

from deployment import SCRIPTS, free_address
from processes import CALLBOARD, ROOT, TIMEOUT, eventually, run

SCRATCH = (
    "SELECT schema_name FROM information_schema.schemata WHERE schema_name LIKE 'callboard_check%'"
)
# Gives every new history table a trigger that silently discards its rows.
LOSE_HISTORY = """
CREATE FUNCTION discard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE FUNCTION damage() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
    IF current_query() LIKE '%"history" (%' THEN
        CREATE TRIGGER lose BEFORE INSERT ON history FOR EACH ROW EXECUTE FUNCTION public.discard();
    END IF;
END $$;
CREATE EVENT TRIGGER damage ON ddl_command_end WHEN TAG IN ('CREATE TABLE')
    EXECUTE FUNCTION damage();
"""


def output(*command):
    return subprocess.check_output(command, text=True).strip()


def psql(url, statements):
    return output("psql", "-qAtXc", statements, url)


def on_create_index(url, statement):
    psql(
        url,
        f"""CREATE FUNCTION hook() RETURNS event_trigger LANGUAGE plpgsql
            AS $$ BEGIN {statement}; END $$;
        CREATE EVENT TRIGGER hook ON ddl_command_end WHEN TAG IN ('CREATE INDEX')
            EXECUTE FUNCTION hook()""",
    )


def start_check(deployment, url, *options):
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return deployment.spawn(CALLBOARD, "store", "check", url, *options, **pipes)


def check(deployment, url, exit_code=0):
    """Returns the error of each check by its name."""
    process = start_check(deployment, url, "-o", "json")
    stdout, stderr = process.communicate(timeout=5 * TIMEOUT)
    assert process.returncode == exit_code, stdout + stderr
    assert ":callboard@" not in stdout + stderr
    assert "panicked" not in stderr
    report = json.loads(stdout)
    assert report["passed"] == (exit_code == 0)
    assert all(it["passed"] == (it["error"] is None) for it in report["checks"])
    return {it["name"]: it["error"] for it in report["checks"]}


def create_store(deployment):
    """Leaves the tables of a stopped node in the database."""
    deployment.start()
    deployment.nodes[0].process.terminate()
    deployment.nodes[0].process.wait(TIMEOUT)


def test_sqlite_is_checked_beside_an_existing_store(deployment):
    create_store(deployment)
    data = deployment.nodes[0].data

    def contents():
        return {path: path.is_file() and path.read_bytes() for path in data.rglob("*")}

    before = contents()
    assert "a_full_backup_is_restored" in check(deployment, f"sqlite:{data}")
    assert contents() == before


@pytest.mark.parametrize("pool_mode", [None, "session", "transaction"])
def test_postgres_is_checked_without_using_its_tables(deployment, pool_mode):
    direct, _ = deployment.use_database("postgres")
    create_store(deployment)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    url = f"{direct}?options=-csearch_path%3Dpublic"
    if pool_mode:
        host = direct.split("@")[1].split("/")[0]
        command = [ROOT / "tests/scripts/pgbouncer.sh", "run", pool_mode, host]
        pooler = deployment.enter_context(subprocess.Popen(command, **pipes))
        url = f"{pooler.stdout.readline().strip()}?pool_mode={pool_mode}"
    list_tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1"
    tables = psql(direct, list_tables).split()
    # With these locks, even a read of an existing table would time out.
    locker = deployment.enter_context(subprocess.Popen(["psql", "-qAtX", direct], **pipes))
    print(f"BEGIN; LOCK {', '.join(tables)}; SELECT 'locked';", file=locker.stdin, flush=True)
    assert locker.stdout.readline() == "locked\n"

    assert "an_epoch_belongs_to_one_node" in check(deployment, url)

    assert psql(direct, SCRATCH) == ""
    assert psql(direct, list_tables).split() == tables
    assert psql(url.split("?")[0], "SELECT current_schema()") == "public"


@pytest.mark.parametrize("kind", ["mariadb", "mysql"])
def test_mysql_is_checked_once_the_user_may_clean_up(deployment, kind):
    url, folder = deployment.use_database(kind)

    def sql(statements):
        return output(*SCRIPTS[kind], "sql", folder, statements)

    sql("CREATE TABLE callboard.actors AS SELECT 'kept' AS note")
    refused = run("store", "check", url)
    assert refused.returncode == 6
    assert sql(SCRATCH) == ""
    grant = r"GRANT ALL ON `callboard\_check\_%`.*"
    assert grant in refused.stderr
    sql(f"{grant} TO callboard")

    assert "an_epoch_belongs_to_one_node" in check(deployment, url)

    assert sql(SCRATCH) == ""
    assert sql("SHOW TABLES FROM callboard; SELECT * FROM callboard.actors") == "actors\nkept"


def test_a_database_that_loses_rows_fails_the_affected_checks(deployment):
    url, _ = deployment.use_database("postgres")
    psql(url, LOSE_HISTORY)
    errors = check(deployment, url, exit_code=1)
    assert errors["past_states_are_found_by_revision_and_time"]
    assert errors["actor_logs_are_trimmed"] is None
    assert psql(url, SCRATCH) == ""


def test_a_failed_migration_shows_the_servers_error(deployment):
    url, _ = deployment.use_database("postgres")
    on_create_index(url, "RAISE 'indexes are unimplemented'")
    result = run("store", "check", env={"CALLBOARD__STORE__URL": url})
    assert result.returncode == 1
    assert "FAILED  the_tables_are_created" in result.stdout
    assert "indexes are unimplemented" in result.stdout
    assert psql(url, SCRATCH) == ""


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_check_cleans_up(deployment, stop):
    url, _ = deployment.use_database("postgres")
    process = start_check(deployment, url)
    for _ in range(3):
        assert process.stdout.readline().startswith("ok ")
    assert psql(url, SCRATCH)
    process.send_signal(stop)
    assert "the other checks did not run" in process.communicate(timeout=TIMEOUT)[0]
    assert process.returncode == 130
    assert psql(url, SCRATCH) == ""


@pytest.mark.parametrize("interrupts", [1, 2])
def test_the_cleanup_waits_for_a_migration_until_a_second_interrupt(deployment, interrupts):
    url, _ = deployment.use_database("postgres")
    psql(url, "CREATE TABLE paused AS SELECT 1")
    on_create_index(url, "WHILE EXISTS (TABLE public.paused) LOOP PERFORM pg_sleep(0.02); END LOOP")
    process = start_check(deployment, url)
    eventually(lambda: psql(url, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
    process.send_signal(signal.SIGINT)
    assert any(line.startswith("removing") for line in process.stderr)
    if interrupts == 1:
        psql(url, "DELETE FROM paused")
        process.communicate(timeout=TIMEOUT)
        assert (process.returncode, psql(url, SCRATCH)) == (130, "")
    else:
        process.send_signal(signal.SIGINT)
        stderr = process.communicate(timeout=TIMEOUT)[1]
        assert f"schema {psql(url, SCRATCH)} was not removed" in stderr
        assert process.returncode == 1


def test_an_unusable_url_is_explained_without_its_password(deployment):
    url, _ = deployment.use_database("postgres")
    psql(url, "CREATE ROLE guest LOGIN PASSWORD 'hunter2'")
    for unusable, exit_code, reason in [
        (url.replace(":callboard@", ":hunter2@"), 6, "authentication failed"),
        (url.replace("callboard:callboard", "guest:hunter2"), 6, "CREATE privilege"),
        (f"postgres://me@{free_address()}/db?password=hunter2", 4, "refused"),
        (f"oracle://me:hunter2@{free_address()}/db", 2, "must start with"),
        (f"sqlite:{deployment.folder}/absent", 6, "directory that exists"),
    ]:
        result = run("store", "check", unusable)
        assert result.returncode == exit_code, result.stderr
        assert reason in result.stderr
        assert "hunter2" not in result.stdout + result.stderr
