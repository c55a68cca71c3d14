"""Builds the instructions of the workflow Script, which README.md specifies."""

HOUR = 3_600_000
DAY = 24 * HOUR
THROW = {"op": "throw"}


def op(kind, name, **fields):
    return {"op": kind, "name": name, **fields}


def step(name, **fields):
    return op("step", name, **fields)


def sleep(name, ms):
    return op("sleep", name, ms=ms)


def signal(name, **fields):
    return op("signal", name, **fields)


def call(name, path, argument=1, **fields):
    """`path` is TYPE/KEY/ACTION."""
    actor_type, key, action = path.split("/")
    return op("call", name, type=actor_type, key=key, action=action, argument=argument, **fields)


def tell(name, path, argument=1):
    return call(name, path, argument) | {"op": "tell"}


def child(name, *program, **fields):
    return op("child", name, do=program, **fields)


def parallel(*branches):
    return {"op": "all", "branches": branches}


def first(*branches):
    return {"op": "first", "branches": branches}


def note(name, *program):
    return op("note", name, do=program)


def race(name, **branches):
    return op("race", name, branches=branches)


def limit(name, key, **numbers):
    return op("limit", name, limit={"key": key, **numbers})


def version(**programs):
    return {"op": "version", "programs": programs}


def scope(name, *program):
    return op("scope", name, do=program)


def repeat(name, times, *program):
    return op("repeat", name, times=times, do=program)


def shielded(*program):
    return {"op": "shielded", "do": program}


def catch(*program):
    return {"op": "catch", "do": program}


def restart(*program):
    return {"op": "restart", "do": program}


def status(value):
    return {"op": "status", "value": value}


def fail(reason):
    return {"op": "fail", "reason": reason}


def caught(reason):
    """Returns the result of `catch` for an error."""
    return {"caught": reason}
