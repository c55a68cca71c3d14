using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text.Json.Serialization;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowStepTests
{
    public static async Task AStepGetsACopyOfItsArgumentUnlessThatLosesAMember()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            List<int> items = [1];
            await wf.StepWithAsync("add", new { items }, async (it, _) => it.items.Remove(1));
            return await wf.StepWithAsync("read", new Login { Key = "key" }, async (it, _) => it.Key) + items.Count;
        });
        Equal("key1", await Run(node).ResultAsync());
        Equal("", await WarningsAsync(node));
    }

    public static async Task AChangeToAnArgumentThatCannotBeCopiedWarns()
    {
        await using var node = await StartAsync((wf, _) => wf.StepWithAsync("renew", new Login { Key = "old" }, async (it, _) => it.Key = "new"));
        await Run(node).ResultAsync();
        Contains("ARGUMENTS_CHANGED", await WarningsAsync(node));
    }

    public static async Task AStepWithoutAResultWarnsIfItChangesItsCopyOrAVariable()
    {
        Contains("has changed its copy", await WarningsOfAsync(wf => wf.StepWithAsync("add", new List<int>(), async (it, _) => it.Add(2))));
        Contains("The variable items", await WarningsOfAsync(wf =>
        {
            List<int> items = [];
            return wf.StepWithAsync("add", 2, async (it, _) => items.Add(it));
        }));
    }

    public static async Task AChangeToAConcurrentCollectionOrAStreamWarns()
    {
        Contains("The variable bag", await WarningsOfAsync(wf =>
        {
            ConcurrentBag<int> bag = [];
            return wf.StepAsync("add", async _ => bag.Add(1));
        }));
        Contains("The variable bytes", await WarningsOfAsync(async wf =>
        {
            using var bytes = new MemoryStream();
            await wf.StepAsync("write", async _ => bytes.WriteByte(1));
        }));
    }

    public static async Task OnlyAStepsOwnChangeWarnsWhileOtherBranchesRun()
    {
        foreach (var stepChanges in new[] { true, false })
        {
            var (started, mailed) = (new TaskCompletionSource(), new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
            var warnings = await WarningsOfAsync(async wf =>
            {
                var order = new Login();
                var pay = wf.StepAsync("pay", async _ =>
                {
                    started.TrySetResult();
                    await mailed.Task;
                    order.Key = stepChanges ? "paid" : order.Key;
                });
                await wf.StepAsync("mail", _ => started.Task);
                order.Key = "mailed";
                await wf.StepAsync("continue", async _ => mailed.TrySetResult());
                await pay;
            });
            Equal(stepChanges, warnings.Contains("The variable order has changed during the step pay"));
        }
    }

    public static async Task AnExcludedMemberOfAResultWarnsIfItHasAValue()
    {
        Contains("Login.Key", await WarningsOfAsync(wf => wf.StepAsync("read", async _ => new Login { Key = "key" })));
        Equal("", await WarningsOfAsync(wf => wf.StepAsync("read", async _ => new Login())));
    }

    public static async Task AnAbsentResultWarnsOnlyIfADeployHasAddedIt()
    {
        foreach (var hadResult in new[] { true, false })
        {
            var isDeployed = false;
            await using var node = await StartAsync(async (wf, _) =>
            {
                await (hadResult || isDeployed ? wf.StepAsync<string?>("pay", async _ => null) : wf.StepAsync("pay", _ => Task.CompletedTask));
                await wf.SleepAsync("wait", Day);
                return "";
            });
            await node.SettleAsync();
            isDeployed = true;
            await node.AdvanceAsync(Day);
            await Run(node).ResultAsync();
            Equal(!hadResult, (await WarningsAsync(node)).Contains("A step that returns String has no stored result"));
        }
    }

    public static async Task AnUndoThatReadsTheVariableOfAForLoopWarns()
    {
        foreach (var copies in new[] { false, true })
        {
            await using var node = await StartAsync(async (wf, _) =>
            {
                for (var seat = 0; seat < 2; seat++)
                {
                    var copy = seat;
                    Func<StepAttempt, Task> undo = copies ? _ => Task.FromResult(copy) : _ => Task.FromResult(seat);
                    await wf.StepAsync($"book-{seat}", _ => Task.CompletedTask, undo);
                }
                throw new ActorException("SOLD_OUT", "No seat is left.");
            });
            await Throws<CallboardException>("", () => Run(node).ResultAsync());
            Equal(!copies, (await WarningsAsync(node)).Contains("The undo of book-1 reads the variable seat"));
        }
    }

    public static async Task EachAttemptSeesTheAsyncLocalsOfTheFunction()
    {
        AsyncLocal<string> tenant = new();
        await using var node = await StartAsync((wf, _) =>
        {
            tenant.Value = "shop";
            return wf.StepAsync("read", async attempt => attempt.Number == 1 ? throw new IOException(tenant.Value = "changed") : tenant.Value);
        });
        await node.AdvanceAsync(Day);
        Equal("shop", await Run(node).ResultAsync());
    }

    public static async Task AnUndoSeesTheAsyncLocalsOfItsStep()
    {
        AsyncLocal<string> tenant = new();
        List<string?> undone = [];
        await using var node = await StartAsync(async (wf, _) =>
        {
            foreach (var name in "acme globex".Split(' '))
            {
                tenant.Value = name;
                await wf.StepAsync(name, _ => Task.CompletedTask, async _ => undone.Add(tenant.Value));
            }
            throw new ActorException("NO_CAPACITY", "No server is free.");
        });
        await Throws<CallboardException>("", () => Run(node).ResultAsync());
        Equal("globex acme", string.Join(' ', undone));
    }

    public static async Task AnExceptionKeepsItsMessageCodesDataAndCauses()
    {
        var thrown = new AggregateException(
            new HttpRequestException("refused", new SocketException((int)SocketError.ConnectionRefused), HttpStatusCode.BadGateway),
            new ArgumentException("negative", "amount") { HResult = 7, Data = { ["row"] = 12 } },
            new ActorException("DECLINED", "The bank declined."));
        var caught = await CatchAsync(thrown);
        Equal(thrown.Message, caught.Message);
        Equal(true, caught.InnerExceptions[0] is HttpRequestException
        {
            StatusCode: HttpStatusCode.BadGateway, InnerException: SocketException { SocketErrorCode: SocketError.ConnectionRefused },
        });
        Equal(7, caught.InnerExceptions[1].HResult);
        Equal(12, caught.InnerExceptions[1].Data["row"]);
        Equal(true, caught.InnerExceptions[2] is ActorException { Reason: "DECLINED" });
    }

    public static async Task AnExceptionKeepsOrdinaryUrlsRequestsAndHeaders()
    {
        var thrown = new ApiException("", new("declined", new() { ["Retry-After"] = "3" }))
        {
            Url = new("https://shop.example?to=ada@shop.example"),
            PaymentRequest = "order 7",
        };
        var caught = await CatchAsync(thrown);
        Equal((thrown.Url, "order 7", "3"), (caught.Url, caught.PaymentRequest, caught.Response.Headers["Retry-After"]));
    }

    public static async Task ALazyQueryIsCopiedWhenItsStepIsRequested()
    {
        await using var node = await StartAsync((wf, _) =>
        {
            List<int> items = [1, 2];
            var sent = wf.StepWithAsync("send", items.Select(it => it * 10), async (it, _) => string.Join(' ', it));
            items.Clear();
            return sent;
        });
        Equal("10 20", await Run(node).ResultAsync());
    }

    public static async Task AnExceptionLosesOnlyItsCredentialsAndWarns()
    {
        var thrown = new ApiException("key", new("declined", new() { ["X-Api-Key"] = "key" }))
        {
            Url = new("https://ada:key@shop.example/?sig=key&page=2"),
            PaymentRequest = "Authorization: Basic key\n{\"id\":7,\"token\":\"key\"}",
            Headers = [new("Cookie", "key"), new("Retry-After", "3")],
            Data = { ["db"] = "Host=a;Password=key" },
        };
        var caught = await CatchAsync(thrown, "apiKey", "response", "Url", "Data");
        Equal(("declined", "[redacted]", "[redacted]"), (caught.Response.Code, caught.ApiKey, caught.Response.Headers["X-Api-Key"]));
        Equal("https://[redacted]@shop.example/?sig=[redacted]&page=2", caught.Url?.OriginalString);
        Equal("Authorization: [redacted]\n{\"id\":7,\"token\":\"[redacted]\"}", caught.PaymentRequest);
        Equal("[Cookie, [redacted]][Retry-After, 3]", string.Concat(caught.Headers));
        Equal("Host=a;Password=[redacted]", caught.Data["db"]);
    }

    public static async Task AFieldThatJsonCannotRestoreWarns()
    {
        var thrown = new ApiException("", new("declined", new(StringComparer.OrdinalIgnoreCase)))
        {
            Model = typeof(Login),
            Detail = 7,
            PaymentRequest = new('x', 20_000),
        };
        var caught = await CatchAsync(new IOException("failed", thrown), "response", "Model", "Detail", "PaymentRequest");
        Equal(true, caught.InnerException is ApiException { Response.Code: "declined", Model: null, PaymentRequest: null });
    }

    private static async Task<T> CatchAsync<T>(T thrown, params string[] lostFields) where T : Exception
    {
        ActorException? caught = null;
        await using var node = await StartAsync(async (wf, input) =>
        {
            caught = await Throws<ActorException>("", () => wf.StepAsync("fail", _ => throw thrown, options: new(new() { AttemptsMax = 1 })));
            return input;
        });
        await Run(node).ResultAsync();
        var warnings = (await Run(node).StatusAsync()).Warnings;
        Equal(lostFields is [] ? "" : "ERROR_NOT_RESTORED", string.Concat(warnings.Select(it => it.Reason)));
        Array.ForEach(lostFields, name => Contains($"ApiException.{name}", warnings[0].Message));
        return (T)caught!.InnerException!;
    }

    private static async Task<string> WarningsOfAsync(Func<WorkflowContext, Task> function)
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            await function(wf);
            return input;
        });
        await Run(node).ResultAsync();
        return await WarningsAsync(node);
    }

    private sealed class Login
    {
        [JsonIgnore]
        public string Key { get; set; } = "";
    }

    private sealed record Response(string Code, Dictionary<string, string> Headers);

    private sealed class ApiException(string apiKey, Response response) : Exception
    {
        public string ApiKey => apiKey;
        public Response Response => response;
        public Uri? Url { get; init; }
        public string? PaymentRequest { get; init; }
        public List<KeyValuePair<string, string>> Headers { get; init; } = [];
        public Type? Model { get; init; }
        public object? Detail { get; init; }
    }
}
