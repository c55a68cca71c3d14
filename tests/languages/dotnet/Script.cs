using System.Text.Json;
using System.Text.Json.Nodes;
using Callboard;

/// <summary>The workflow of tests/workflows/README.md.</summary>
[Tool("Runs a program.")]
internal sealed class Script : Workflow<JsonNode, JsonNode>
{
    public static readonly string? Folder = Environment.GetEnvironmentVariable("SCRIPT_DIRECTORY");

    private static readonly WorkflowRef<JsonNode, JsonNode> Ref = RefOf<Script>();

    private readonly Guid _execution = Guid.NewGuid();
    private readonly List<object?[]> _notes = [];

    public override async Task<JsonNode> RunAsync(WorkflowContext wf, JsonNode? input)
    {
        JsonArray results = [];
        foreach (var instruction in input!.AsArray())
        {
            results.Add(await ApplyAsync(wf, (string)instruction!["name"]!, instruction));
        }
        return results;
    }

    private async Task<JsonNode?> ApplyAsync(WorkflowContext wf, string name, JsonNode it) => (string?)it["op"] switch
    {
        "step" => await StepAsync(wf, name, it),
        "sleep" when Time(it["until_ms"]) is { } until => await NoValue(wf.SleepUntilAsync(name, DateTimeOffset.UnixEpoch + until)),
        "sleep" => await NoValue(wf.SleepAsync(name, Time(it["ms"]) ?? default)),
        "now" => (await wf.NowAsync(name)).ToUnixTimeMilliseconds(),
        "signal" when Time(it["timeout_ms"]) is { } timeout => await wf.SignalAsync<JsonNode?>(name, timeout) is (true, var value) ? value : "timeout",
        "signal" => await wf.SignalAsync<JsonNode?>(name),
        "sender" => Describe(await wf.ReceiveAsync<JsonNode?>(name)),
        "end_stream" => await NoValue(wf.EndStreamAsync(name, Writer.Tokens, (string)it["key"]!, (string?)it["error"])),
        "call" => await wf.CallAsync(name, Call(wf, it, "action"), it["undo"] is null ? null : _ => (string?)it["undo"] == "" ? null : Call(wf, it, "undo")),
        "tell" => await NoValue(wf.TellAsync(name, Call(wf, it, "action"))),
        "child" => await wf.ChildAsync(name, Ref, it["do"]!, (string?)it["id"]),
        "all" => await AllAsync([.. it["branches"]!.AsArray().Select(program => Start(wf, it, program))]),
        "first" => await FirstAsync(wf, it),
        "note" => Note(wf, wf.Prefix + name, await RunAsync(wf, it["do"])),
        "finally" => await FinallyAsync(wf, wf.Prefix + name, it["do"]),
        "release" => NoValue(() => wf.Release(name)),
        "status" => NoValue(() => wf.SetStatus(it["value"])),
        "catch_own" => await CatchOwnAsync(wf, it["do"]),
        "race" => await RaceAsync(wf, name, it["branches"]!.AsObject()),
        "limit" => await NoValue(wf.LimitAsync(name, Limit(it["limit"])!)),
        "patched" => await RunAsync(wf, it[await wf.PatchedAsync(name) ? "new" : "old"]),
        "version" => await RunAsync(wf, it["programs"]![Environment.GetEnvironmentVariable("CALLBOARD_HOST_VERSION")!]),
        "scope" => await RunAsync(wf.Scope(name), it["do"]),
        "shielded" => await RunAsync(wf.Shielded(), it["do"]),
        "repeat" => await RepeatAsync(wf, name, it),
        "catch" => await CatchAsync(wf, it["do"]),
        "restart" => await wf.RestartAsync(Ref, it["do"]!),
        "fail" => throw new ActorException((string)it["reason"]!, "The script failed."),
        _ => throw new InvalidOperationException("boom"),
    };

    private static JsonObject Describe(ReceivedSignal<JsonNode?> signal) => new() { ["value"] = signal.Value, ["sender"] = signal.Sender ?? "" };

    private static async Task<JsonNode> AllAsync(Task<JsonNode>[] branches)
    {
        for (var running = branches.ToList(); running.Count > 0;)
        {
            var ended = await Task.WhenAny(running);
            await ended;
            running.Remove(ended);
        }
        return new JsonArray(await Task.WhenAll(branches));
    }

    private Task<JsonNode> Start(WorkflowContext wf, JsonNode it, JsonNode? program) =>
        (bool?)it["native"] == true ? Task.Run(() => RunAsync(wf, program)) : RunAsync(wf, program);

    private async Task<JsonNode> FirstAsync(WorkflowContext wf, JsonNode it)
    {
        var sources = it["branches"]!.AsArray().Select(_ => new CancellationTokenSource()).ToList();
        var branches = sources.Select((source, at) => Start(wf.WithCancellation(source.Token), it, it["branches"]![at])).ToList();
        var index = branches.IndexOf(await Task.WhenAny(branches));
        sources.RemoveAt(index);
        sources.ForEach(source => source.Cancel());
        return new JsonObject { ["index"] = index, ["value"] = await branches[index] };
    }

    private JsonNode Note(WorkflowContext wf, string name, JsonNode value)
    {
        lock (_notes)
        {
            _notes.Add([name, value.DeepClone()]);
            Append(new { run = wf.Id, name, @event = "note", value, execution = _execution });
        }
        return value;
    }

    private async Task<JsonNode> FinallyAsync(WorkflowContext wf, string name, JsonNode? program)
    {
        try
        {
            return await RunAsync(wf, program);
        }
        finally
        {
            Append(new { run = wf.Id, name, @event = "left", execution = _execution });
        }
    }

    private async Task<JsonNode> CatchOwnAsync(WorkflowContext wf, JsonNode? program)
    {
        try
        {
            return await RunAsync(wf, program);
        }
        catch (DeclinedException error)
        {
            return new JsonObject { ["declined"] = error.Amount };
        }
    }

    private async Task<JsonNode> RaceAsync(WorkflowContext wf, string name, JsonObject programs)
    {
        Func<WorkflowContext, Task<JsonNode>> Branch(JsonNode? program) => scope => RunAsync(scope, program);
        var (winner, value) = await wf.RaceAsync(name, programs.Select(it => (it.Key, Branch(it.Value))));
        return new JsonObject { ["winner"] = winner, ["value"] = value };
    }

    private async Task<JsonNode?> RepeatAsync(WorkflowContext wf, string name, JsonNode it)
    {
        JsonNode? result = null;
        for (var index = 0; index < Number(it["times"]); index++)
        {
            result = await RunAsync(wf.Scope($"{name}-{index}"), it["do"]);
        }
        return result;
    }

    private async Task<JsonNode> CatchAsync(WorkflowContext wf, JsonNode? program)
    {
        try
        {
            return await RunAsync(wf, program);
        }
        catch (Exception error)
        {
            return new JsonObject { ["caught"] = (error as CallboardException)?.Reason ?? "OTHER" };
        }
    }

    private Task<JsonNode?> StepAsync(WorkflowContext wf, string name, JsonNode it)
    {
        List<object?[]> seen;
        lock (_notes)
        {
            seen = [.. _notes];
        }
        var changes = 0;
        async Task<JsonNode?> Body(StepAttempt attempt)
        {
            var result = await BodyAsync(wf, name, it, "step", null, seen.Count, attempt);
            changes += it["lossy"] is null ? 0 : 1;
            return result;
        }
        Func<Maybe<JsonNode?>, StepAttempt, Task>? undo =
            it["undo"] is { } body ? (result, attempt) => BodyAsync(wf, name, body, "undo", result.Value, seen.Count, attempt) : null;
        StepOptions options = new(new() { AttemptsMax = Number(it["attempts"]), PauseMs = Number(it["pause_ms"]) }, Time(it["timeout_ms"]), Limit(it["limit"]));
        object? argument = (bool?)it["observe"] == true ? seen : it["argument"];
        return argument is null ? wf.StepAsync(name, Body, undo, options) : wf.StepWithAsync(name, argument, (_, attempt) => Body(attempt), undo, options);
    }

    private async Task<JsonNode?> BodyAsync(WorkflowContext wf, string name, JsonNode it, string kind, JsonNode? value, int seen, StepAttempt attempt)
    {
        void Record(string @event) => Append(new
        {
            run = wf.Id,
            name = wf.Prefix + name,
            @event,
            attempt = attempt.Number,
            key = attempt.IdempotencyKey,
            value,
            execution = _execution,
            seen,
            checkpoint = attempt.Checkpoint<JsonNode>(),
            step_key = attempt.StepKey,
        });
        Record(kind);
        if (it["write"] is { } request)
        {
            await Writer.ApplyAsync(request, key => attempt.WriteStreamAsync(Writer.Tokens, key));
        }
        if (it["checkpoint"] is { } checkpoint)
        {
            attempt.Heartbeat(checkpoint);
        }
        for (var item = 1; (bool?)it["counts"] == true && attempt.Number == 1; item++)
        {
            attempt.Heartbeat(item);
            if (attempt.CancellationToken.IsCancellationRequested)
            {
                break;
            }
            Record("counted");
            await Task.Delay(10);
        }
        if (attempt.Number <= Number(it["exit"]))
        {
            System.Diagnostics.Process.GetCurrentProcess().Kill();
        }
        if (Time(it["ms"]) is { } work)
        {
            await Task.Delay(work);
            Record(kind == "undo" ? "undone" : "ended");
        }
        while (it["until"] is { } until && !File.Exists($"{Folder}/{until}"))
        {
            if (attempt.CancellationToken.IsCancellationRequested)
            {
                Record("aborted");
                throw new OperationCanceledException();
            }
            await Task.Delay(10);
        }
        await Task.Delay(TimeSpan.FromHours(it["hang"] is null ? 0 : 1));
        if (attempt.Number <= Number(it["throws"]))
        {
            throw new InvalidOperationException("boom");
        }
        if ((string?)it["fail"] is { } reason)
        {
            throw new ActorException(reason, "The step failed.");
        }
        if ((int?)it["decline"] is { } amount)
        {
            throw new DeclinedException(amount);
        }
        if (it["nested"] is not null)
        {
            await wf.SleepAsync("nested", TimeSpan.FromMilliseconds(1));
        }
        return it["bytes"] is { } bytes ? new string('x', (int)bytes) : it["unencodable"] is null ? it["value"] : double.NaN;
    }

    /// <summary>.NET does not append atomically, so all hosts take a lock.</summary>
    private static void Append(object line)
    {
        using var mutex = new Mutex(false, @"Global\callboard-script-events");
        try
        {
            mutex.WaitOne();
        }
        catch (AbandonedMutexException)
        {
            // A test has killed the previous owner, and this thread now has the lock.
        }
        File.AppendAllBytes($"{Folder}/events", [.. JsonSerializer.SerializeToUtf8Bytes(line), (byte)'\n']);
        mutex.ReleaseMutex();
    }

    private static ActorCall<JsonNode?> Call(WorkflowContext wf, JsonNode it, string actionField) =>
        wf.Actor((string)it["type"]!, (string?)it["key"]).Call<JsonNode?>((string)it[actionField]!, it["argument"]);

    private static FlowLimit? Limit(JsonNode? it) =>
        it is null ? null : new((string)it["key"]!, Number(it["concurrency"]), Number(it["rate"]), Time(it["period_ms"]));

    private static int Number(JsonNode? value) => (int?)value ?? 0;

    private static TimeSpan? Time(JsonNode? milliseconds) => milliseconds is null ? null : TimeSpan.FromMilliseconds((long)milliseconds);

    private static async Task<JsonNode?> NoValue(Task operation)
    {
        await operation;
        return null;
    }

    private static JsonNode? NoValue(Action request)
    {
        request();
        return null;
    }

    private sealed class DeclinedException(int amount) : ActorException("DECLINED", "The payment was declined.")
    {
        public int Amount => amount;
    }
}
