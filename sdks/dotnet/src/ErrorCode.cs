namespace Callboard;

/// <summary>The gRPC status code of an error.</summary>
public enum ErrorCode
{
    /// <summary>The call was cancelled.</summary>
    Cancelled = 1,
    /// <summary>The cause is unknown.</summary>
    Unknown,
    /// <summary>The argument is invalid in any state.</summary>
    InvalidArgument,
    /// <summary>The call timed out. It may still have been applied.</summary>
    DeadlineExceeded,
    /// <summary>The target does not exist.</summary>
    NotFound,
    /// <summary>The target exists already.</summary>
    AlreadyExists,
    /// <summary>The caller lacks a permission.</summary>
    PermissionDenied,
    /// <summary>A limit was reached.</summary>
    ResourceExhausted,
    /// <summary>The current state does not allow the call.</summary>
    FailedPrecondition,
    /// <summary>The call conflicted with another call.</summary>
    Aborted,
    /// <summary>A value is outside its range.</summary>
    OutOfRange,
    /// <summary>The operation is not supported.</summary>
    Unimplemented,
    /// <summary>An unexpected failure occurred.</summary>
    Internal,
    /// <summary>A service is temporarily unavailable.</summary>
    Unavailable,
    /// <summary>Data is lost or corrupt.</summary>
    DataLoss,
    /// <summary>The credentials are missing or invalid.</summary>
    Unauthenticated,
}
