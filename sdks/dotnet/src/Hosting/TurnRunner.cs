namespace Callboard;

/// <summary>Runs one turn, and converts every exception to the turn's error.</summary>
internal sealed class TurnRunner(Turn turn, ActorHost host, IServiceProvider? requestServices)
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
            var failure = callbacks.Token.IsCancellationRequested && turn.Execution is null
                ? new(FailureKind.Platform, "DEADLINE_EXCEEDED", "The turn was cancelled or timed out.", (int)ErrorCode.DeadlineExceeded, Retry: true)
                : Failure.Of(error);
            if (failure.StackTrace is not null)
            {
                Log("The action threw an exception.", error);
            }
            return Protocol.Encode(new TurnResult { Error = failure, ReplyMetadata = Failure.WithoutNulls(context.ReplyMetadata) });
        }
    }

    private async Task<TurnResult> ActivateAsync(ActorType type, TurnContext context)
    {
        var isExecution = turn.Execution is not null && type.Workflow is not null;
        var action = isExecution || turn.Action == CheckAction ? null : type.Actions.GetValueOrDefault(turn.Action) ?? throw UnknownAction();
        var scope = requestServices is null ? ServiceScope.Create(host.Services) : null;
        Actor? actor = null;
        try
        {
            var created = type.Create(scope?.Services ?? requestServices ?? host.Services);
            if (isExecution)
            {
                actor = created;
                var function = Decode("INVALID_ARGUMENT_PAYLOAD", ErrorCode.InvalidArgument, () => ((IWorkflow)created).Bind(turn.Argument));
                return await new Execution(turn, created, context.Callbacks, Log).RunAsync(function).ConfigureAwait(false);
            }
            created.Attach(context);
            return await RunActionAsync(actor = created, action, type.Settings.StateVersion, context).ConfigureAwait(false);
        }
        finally
        {
            try
            {
                await DisposeAsync(actor).ConfigureAwait(false);
            }
            finally
            {
                await DisposeAsync(scope?.Handle).ConfigureAwait(false);
            }
        }
    }

    private async Task<TurnResult> RunActionAsync(Actor actor, ActionMethod? action, int version, TurnContext context)
    {
        var state = Decode("STATE_UNREADABLE", ErrorCode.Internal, () => actor.Load(turn, version));
        if (action is null)
        {
            return Check(state);
        }
        var argument = Decode("INVALID_ARGUMENT_PAYLOAD", ErrorCode.InvalidArgument, () => action.ReadArgument(turn));
        var reply = await action.InvokeAsync(actor, argument, context.CancellationToken).ConfigureAwait(false);
        await context.CloseWritersAsync().ConfigureAwait(false);
        // An action that stopped early because of the token must not commit half of its work.
        context.CancellationToken.ThrowIfCancellationRequested();
        var result = context.End();
        result.ReplyMetadata = JsonCodec.ValidEntries(context.ReplyMetadata, "replyMetadata");
        if (action.ReplyType is not null && (result.Pipe ?? result.Forward) is null)
        {
            result.Reply = JsonCodec.Write(reply, action.ReplyType, "reply");
        }
        if (!turn.ReadOnly)
        {
            (result.State, result.StateVersion, result.Tags) = (state?.Write() ?? default, version, JsonCodec.ValidEntries(context.Tags, "tags"));
            if (state?.DroppedNames is [_, ..] dropped)
            {
                Log($"The unknown fields {string.Join(", ", dropped.Take(ReportedFieldsMax))} were dropped, because the action replaced their object "
                    + "with one that is not recognizable as a copy. To keep them, add a [JsonExtensionData] property.");
            }
        }
        else if (state?.ChangedPath() is { } path)
        {
            Log($"The read-only action changed {path}. The change was discarded.");
        }
        return result;
    }

    private static ValueTask DisposeAsync(object? owned)
    {
        if (owned is IAsyncDisposable disposable)
        {
            return disposable.DisposeAsync();
        }
        (owned as IDisposable)?.Dispose();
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

    private void Log(string message, Exception? error = null)
    {
        if (host.LogTurn is { } structured)
        {
            structured(turn, message, error);
            return;
        }
        // JSON escapes the callers' text, so that it cannot forge log lines.
        var line = new { turn.Actor.Type, turn.Actor.Key, turn.Action, turn.Attempt, Message = error?.ToString() ?? message };
        host.Log(JsonSerializer.Serialize(line, Protocol.Options));
    }
}
