"""Logs failed turns. For a one-way call, there is no caller to see the error."""

import logging

from . import features, logs
from .errors import CallError, Code, PayloadError
from .runningturn import RunningTurn
from .sideeffects import REMEDIES
from .statecodec import StateError

LOG = logs.logger("callboard.host")


def crashed(running: RunningTurn, error: BaseException) -> None:
    """Logs an unexpected exception from an action."""
    actor = running.actor
    turn = running.turn
    facts = (turn.action, actor.type, actor.key, turn.attempt)
    LOG.error("action %s of %s/%s failed (attempt %d)", *facts, exc_info=error)


def uncaught(running: RunningTurn, error: CallError) -> None:
    """Logs an exceeded limit, or a failed nested call that the action did not catch."""
    if error.reason in (*REMEDIES, features.TOO_OLD):
        LOG.error("%s/%s: action %s (attempt %d) was discarded: %s", *_log_args(running), error)
    elif not running.cancelling:
        crashed(running, error)


def not_run(running: RunningTurn, error: CallError, cause: Exception | None) -> None:
    """Logs a turn that this host cannot run."""
    level = logging.ERROR
    raised = None
    if isinstance(cause, StateError):
        # Include a stack trace only for errors from the application's migration or codec.
        raised = None if isinstance(cause.__cause__, PayloadError) else cause.__cause__
    elif isinstance(cause, PayloadError) and cause._unexpected is not None:
        raised = cause._unexpected
    elif error.code == Code.INVALID_ARGUMENT:
        # An invalid argument is the caller's mistake. The operator of the host has nothing to fix.
        level = logging.WARNING
    facts = (*_log_args(running), error)
    LOG.log(level, "%s/%s: action %s (attempt %d) was not run: %s", *facts, exc_info=raised)


def _log_args(running: RunningTurn) -> tuple[str, str, str, int]:
    return running.actor.type, running.actor.key, running.turn.action, running.turn.attempt
