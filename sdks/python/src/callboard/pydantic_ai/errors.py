"""Decides which errors of a step are retried, and carries model errors through the journal."""

from pydantic_ai import exceptions
from pydantic_ai.durable_exec import is_non_retryable, model_error_retry_after
from pydantic_ai.exceptions import (
    FallbackExceptionGroup,
    ModelAPIError,
    ModelHTTPError,
    UsageLimitExceeded,
    UserError,
)

from .. import logs
from ..errors import ActorError, CallError, Code

LOG = logs.logger("callboard.host")

MODEL_FAILED = "MODEL_FAILED"
AGENT_FAILED = "AGENT_FAILED"

_MESSAGE_LENGTH_MAX = 1000
_SEE_LOG = "the host's log has the details"
#: The longest `Retry-After` that is honored, in seconds.
_RETRY_AFTER_MAX = 600
_RETRYABLE_CLIENT_STATUSES = (408, 409, 425, 429)
_PERMANENT_MODEL_ERRORS = (exceptions.ModelQuotaExceededError, exceptions.ModelRequestRejectedError)
_PERMANENT_STREAM_REASONS = ("STREAM_ENDED", "PAYLOAD_TOO_LARGE")
#: The kinds of model errors that handlers such as `ModelFallback` can tell apart, subclasses first.
_CATEGORIES: tuple[type[ModelAPIError], ...] = (
    exceptions.ModelRateLimitError,
    exceptions.ModelQuotaExceededError,
    exceptions.ModelOverloadedError,
    exceptions.ModelUnavailableError,
    exceptions.ModelServerError,
    exceptions.ModelTimeoutError,
    exceptions.ModelConnectionError,
    exceptions.ModelContextWindowExceededError,
    exceptions.ModelAuthenticationError,
    exceptions.ModelNotFoundError,
    exceptions.ModelRequestRejectedError,
)


def step_error(error: Exception, *, is_model: bool = False) -> Exception:
    """Returns the error that a step reports. The node retries any that it leaves unchanged."""
    if isinstance(error, (ModelAPIError, FallbackExceptionGroup)):
        return model_error(error, is_recoverable=True)
    if is_non_retryable(error):
        return agent_failed(error)
    if isinstance(error, CallError) and error.reason in _PERMANENT_STREAM_REASONS:
        return ActorError(error.code, error.reason, error.message)
    if is_model and not isinstance(error, CallError):
        # Pydantic AI passes some errors of a provider's client on as they are.
        return model_error(error, is_recoverable=False)
    return error


def model_error(error: Exception, *, is_recoverable: bool) -> ActorError:
    """Describes a failed model call. With `is_recoverable`, `agent_error` can rebuild the error.

    End users can read a run's error, and a provider's message can contain an API key. The message
    therefore goes only to the host's log.
    """
    LOG.warning("a model call has failed: %s", error, exc_info=error)
    metadata = {}
    if is_recoverable and isinstance(error, ModelAPIError):
        category = next((one for one in _CATEGORIES if isinstance(error, one)), ModelAPIError)
        metadata = {"category": category.__name__, "model": error.model_name}
        if isinstance(error, ModelHTTPError):
            metadata["status"] = str(error.status_code)
    cause = type(error).__name__
    if isinstance(error, ModelHTTPError):
        cause = f"status {error.status_code}"
    message = f"the model call has failed with {cause}; {_SEE_LOG}"
    if _is_permanent(error):
        return ActorError(Code.FAILED_PRECONDITION, MODEL_FAILED, message, metadata=metadata)
    delay = model_error_retry_after(error, maximum=_RETRY_AFTER_MAX) or True
    return ActorError(Code.UNAVAILABLE, MODEL_FAILED, message, metadata=metadata, try_again=delay)


def agent_failed(error: BaseException) -> ActorError:
    """Describes an error of Pydantic AI that another attempt would raise again."""
    detail = str(error)
    # Other errors can quote the provider's response.
    if isinstance(error, ModelAPIError) or not isinstance(error, (UsageLimitExceeded, UserError)):
        LOG.warning("an agent has failed: %s", error, exc_info=error)
        detail = _SEE_LOG
    message = f"{type(error).__name__}: {detail}"[:_MESSAGE_LENGTH_MAX]
    return ActorError(Code.FAILED_PRECONDITION, AGENT_FAILED, message)


def agent_error(error: Exception) -> Exception:
    """Returns the error that the agent sees for a step that has failed for good."""
    if not isinstance(error, CallError) or error.reason != MODEL_FAILED:
        return error
    fields = error.metadata
    if "model" not in fields:
        return error
    category = next((one for one in _CATEGORIES if one.__name__ == fields["category"]), None)
    if "status" not in fields:
        return (category or ModelAPIError)(fields["model"], error.message)
    return ModelHTTPError.for_category(
        category,  # type: ignore[arg-type]  # An error with a status has an HTTP category.
        status_code=int(fields["status"]),
        model_name=fields["model"],
    )


def _is_permanent(error: BaseException) -> bool:
    if isinstance(error, FallbackExceptionGroup):
        return all(map(_is_permanent, error.exceptions))
    if isinstance(error, _PERMANENT_MODEL_ERRORS) or is_non_retryable(error):
        return True
    if not isinstance(error, ModelHTTPError):
        return False
    return 400 <= error.status_code < 500 and error.status_code not in _RETRYABLE_CLIENT_STATUSES
