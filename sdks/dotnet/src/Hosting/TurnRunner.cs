namespace Callboard;

/// <summary>Runs one turn, and converts every exception to the turn's error.</summary>
internal sealed class TurnRunner(Turn turn, IServiceProvider? services, Action<string> log)
{
    private const string CheckAction = "$check";
    private const int ReportedFieldsMax = 10;

    public async Task<EndpointResponse> RunAsync(ActorType? type, CancellationToken disconnected)
    {
        using var callbacks = new Callbacks(turn, disconnected);
        var result = await ExecuteAsync(type, callbacks).ConfigureAwait(false);
        if (callbacks.LostCall is { } cause)
        {
            Log(cause);
            return EndpointResponse.Refusal(503, cause);
        }
        return new(200, result);
    }

    private async Task<byte[]> ExecuteAsync(ActorType? type, Callbacks callbacks)
    {
        var context = new TurnContext(turn, callbacks);
        try
        {
            return Protocol.Encode(await ActivateAsync(type ?? throw UnknownAction(), context).ConfigureAwait(false));
        }
        catch (Exception error)
        {
            context.End();
            var failure = callbacks.Token.IsCancellationRequested
                ? new(FailureKind.Platform, "DEADLINE_EXCEEDED", "The turn was cancelled or timed out.", (int)ErrorCode.DeadlineExceeded, Retry: true)
                : Failure.Of(error);
            if (failure.StackTrace is not null)
            {
                Log(failure.StackTrace);
            }
            return Protocol.Encode(new TurnResult { Error = failure, ReplyMetadata = context.ReplyMetadata.AsReadOnly() });
        }
    }

    private async Task<TurnResult> ActivateAsync(ActorType type, TurnContext context)
    {
        var action = turn.Action == CheckAction ? null : type.Actions.GetValueOrDefault(turn.Action) ?? throw UnknownAction();
        var actor = type.Create(services);
        actor.Attach(context);
        try
        {
            var version = type.Settings.StateVersion;
            var state = Decode("STATE_UNREADABLE", ErrorCode.Internal, () => actor.Load(turn, version));
            if (action is null)
            {
                return Check(state);
            }
            var argument = Decode("INVALID_ARGUMENT_PAYLOAD", ErrorCode.InvalidArgument, () => action.ReadArgument(turn.Argument));
            var reply = await action.InvokeAsync(actor, argument, context.CancellationToken).ConfigureAwait(false);
            // An action that stopped early because of the token must not commit half of its work.
            context.CancellationToken.ThrowIfCancellationRequested();
            var result = context.End();
            result.ReplyMetadata = context.ReplyMetadata.AsReadOnly();
            if (action.ReplyType is not null && (result.Pipe ?? result.Forward) is null)
            {
                result.Reply = JsonCodec.Write(reply, action.ReplyType, "reply");
            }
            if (!turn.ReadOnly)
            {
                (result.State, result.StateVersion, result.Tags) = (state?.Write() ?? default, version, context.Tags);
            }
            else if (state?.ChangedPath() is { } path)
            {
                Log($"The read-only action changed {path}. The change was discarded.");
            }
            return result;
        }
        finally
        {
            await DisposeAsync(actor).ConfigureAwait(false);
        }
    }

    private static ValueTask DisposeAsync(Actor actor)
    {
        if (actor is IAsyncDisposable disposable)
        {
            return disposable.DisposeAsync();
        }
        (actor as IDisposable)?.Dispose();
        return default;
    }

    private static TurnResult Check(StoredState? state) => state?.UnknownNames.Take(ReportedFieldsMax).ToList() is [_, ..] names
        ? new() { Error = new(FailureKind.Platform, "STATE_UNREADABLE", $"This host does not read the stored fields {string.Join(", ", names)}.") }
        : new();

    private static T Decode<T>(string reason, ErrorCode code, Func<T> decode)
    {
        try
        {
            return decode();
        }
        catch (Exception error)
        {
            throw new CallboardException(reason, error.Message, code, error);
        }
    }

    private CallboardException UnknownAction() =>
        new("UNKNOWN_ACTION", $"This host has no action {turn.Action} of the type {turn.Actor.Type}.", ErrorCode.NotFound);

    // JSON escapes the callers' text, so that it cannot forge log lines.
    private void Log(string message) =>
        log(JsonSerializer.Serialize(new { turn.Actor.Type, turn.Actor.Key, turn.Action, turn.Attempt, message }, Protocol.Options));
}
