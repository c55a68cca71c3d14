using System.Globalization;

namespace Callboard;

/// <summary>The body of a node's error response.</summary>
internal sealed record RpcStatus(int Code, string? Message, JsonElement[]? Details)
{
    public static CallboardException Read(string body, int httpStatus, string node)
    {
        try
        {
            if (JsonSerializer.Deserialize<RpcStatus>(body, JsonSerializerOptions.Web) is { Code: >= 1 and <= 16 } status)
            {
                return status.ToFailure().ToException();
            }
        }
        catch (Exception error) when (error is JsonException or InvalidOperationException)
        {
            // The response comes from something else, such as a load balancer.
        }
        var temporary = httpStatus is 408 or 429 or 502 or 503 or 504;
        var message = $"{node} responded with HTTP status {httpStatus} and no Callboard error. Check that it is a node's gateway address.";
        return new("BAD_RESPONSE", message, temporary ? ErrorCode.Unavailable : ErrorCode.Unknown) { Retryable = temporary };
    }

    /// <summary>Builds a failure from the parts of a status. <paramref name="reason"/> is null if it has no ErrorInfo.</summary>
    public static Failure ToFailure(int code, string message, string? reason, Dictionary<string, string> metadata, long retryAfterMs)
    {
        metadata.Remove("from_actor", out var fromActor);
        metadata.Remove("crashed", out var crashed);
        metadata.Remove("retry", out var retry);
        // Only an action's own error can lack an ErrorInfo.
        var kind = reason is not null && fromActor != "true" ? FailureKind.Platform
            : crashed == "true" ? FailureKind.Exception : FailureKind.Declared;
        return new(kind, reason ?? "", message, code, metadata, retry is "RETRY_SAFE" or "RETRY_SAME_ID", retryAfterMs);
    }

    private Failure ToFailure()
    {
        var info = Find("ErrorInfo");
        _ = decimal.TryParse(Find("RetryInfo")?.RetryDelay?.TrimEnd('s'), CultureInfo.InvariantCulture, out var seconds);
        return ToFailure(Code, Message ?? "", info is null ? null : info.Reason ?? "", info?.Metadata ?? [], (long)(seconds * 1000));
    }

    private Detail? Find(string name) => Details?
        .Where(it => it.TryGetProperty("@type", out var type) && type.ValueEquals($"type.googleapis.com/google.rpc.{name}"))
        .Select(it => it.Deserialize<Detail>(JsonSerializerOptions.Web)).FirstOrDefault();

    private sealed record Detail(string? Reason, Dictionary<string, string>? Metadata, string? RetryDelay);
}
