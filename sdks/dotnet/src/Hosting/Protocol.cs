using System.Text.Json.Serialization;

namespace Callboard;

/// <summary>The encoding of the proxy's messages. An undefined JsonElement is an omitted value.</summary>
internal static class Protocol
{
    public const int BodyBytesMax = 16 << 20;

    public static readonly JsonSerializerOptions Options = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault,
        RespectNullableAnnotations = true,
        Encoder = JsonCodec.Options.Encoder,
        // A value that is too deep must fail when it is decoded, where the error can name it.
        MaxDepth = 1024,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower) },
    };

    public static byte[] Encode(object message) => JsonSerializer.SerializeToUtf8Bytes(message, Options);
}

internal sealed record Turn(
    [property: JsonRequired] ActorId Actor, [property: JsonRequired] string Action, [property: JsonRequired] Metadata Tags,
    JsonElement Argument, JsonElement State, int StateVersion, Metadata Metadata, ActorId? Caller, bool ReadOnly, string RequestId,
    string IdempotencyKey, int Attempt, long CreatedAtMs, uint TimeoutMs, long ClockOffsetMs, ulong Epoch, ulong Revision, string CallbackUrl,
    ExecutionLimits? Execution)
{
    /// <summary>The HTTP API delivers an empty body as null, so this SDK's client marks a call without an argument.</summary>
    internal bool OmitsArgument => Argument.ValueKind == JsonValueKind.Undefined
        || (Argument.ValueKind == JsonValueKind.Null && Metadata?.ContainsKey(Invocation.OmittedEntry) == true);
}

internal sealed class TurnResult
{
    public JsonElement Reply { get; set; }
    public Metadata? ReplyMetadata { get; set; }
    public Failure? Error { get; set; }
    public JsonElement State { get; set; }
    public int StateVersion { get; set; }
    public IDictionary<string, string>? Tags { get; set; }
    public List<object>? Tells { get; set; }
    public List<object>? Broadcasts { get; set; }
    public List<object>? Timers { get; set; }
    public List<JsonElement>? Log { get; set; }
    public object? Pipe { get; set; }
    public object? Forward { get; set; }
    public bool Checkpoint { get; set; }
    public bool Deactivate { get; set; }
    public bool Delete { get; set; }
}

internal enum FailureKind { Declared, Exception, Platform }

internal sealed record Failure(
    FailureKind Kind, string Reason, string Message, int Code = 0, Metadata? Metadata = null, bool Retry = false, long RetryAfterMs = 0,
    JsonElement Details = default, string? StackTrace = null)
{
    private const string CrashReason = "ACTION_ERROR";

    /// <summary>A part of an error that the protocol cannot carry is corrected, so that it does not hide the error.</summary>
    public static Failure Of(Exception error) => error is CallboardException known
        ? new(known.Origin?.Kind ?? (known is ActorException ? FailureKind.Declared : FailureKind.Platform), known.Reason ?? CrashReason,
            known.Message, (int)(Enum.IsDefined(known.Code) ? known.Code : ErrorCode.Unknown), WithoutNulls(known.Metadata), known.Retryable,
            Times.RetryAfterMs(known.RetryAfter), known.Origin?.Details ?? default)
        : new(FailureKind.Exception, CrashReason, $"{error.GetType().Name}: {error.Message.ReplaceLineEndings(" ")}", StackTrace: error.ToString());

    public static Metadata? WithoutNulls(IEnumerable<KeyValuePair<string, string>>? entries) => entries?.Where(it => it.Value is not null).ToDictionary();

    /// <summary>Creates the error. A restored exception of the application becomes the error itself, or its inner exception.</summary>
    public CallboardException ToException(Exception? own = null)
    {
        var code = (ErrorCode)Code;
        // The node also attributes a turn's timeout, or the failure of its endpoint, to the action.
        var isActionsOwn = Kind == FailureKind.Declared || (Kind == FailureKind.Exception && Reason == CrashReason);
        var error = own as ActorException ?? (isActionsOwn ? new ActorException(Reason, Message, code, own) : new CallboardException(Reason, Message, code, own));
        error.Metadata = Metadata ?? error.Metadata;
        error.Retryable = Retry;
        error.RetryAfter = TimeSpan.FromMilliseconds(RetryAfterMs);
        error.Origin = this;
        return error;
    }
}
