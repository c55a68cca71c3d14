using System.Diagnostics;

namespace Callboard.Tests;

internal static class ClientTests
{
    public static async Task OddKeysAndMetadataArriveUnchanged(TestNode node)
    {
        static CallOptions With(string name, string value) => new() { Metadata = new Dictionary<string, string> { [name] = value } };

        foreach (var key in new[] { "a/b", "..", ".", "😀", "50%2F?#", "a b+c:d\\" })
        {
            Equal($"1.2 {key} Köln", await node.Client.Actor<Account>(key).CallAsync(a => a.Describe(), With("note", "Köln")));
        }
        var account = node.Client.Actor<Account>("k");
        await Throws<ArgumentException>("control", () => account.CallAsync(a => a.Describe(), With("note", "a\r\nb")));
        await Throws<ArgumentException>("reserved", () => account.CallAsync(a => a.Describe(), With("priority", "1")));
        await Throws<ArgumentException>("empty", () => node.Client.Actor<Account>("").CallAsync(a => a.Describe()));
        await Throws<ArgumentException>("surrogate", () => node.Client.Actor<Account>("😀"[..1]));
        await Throws<CallboardException>("PAYLOAD_TOO_LARGE", () => account.SendAsync("add", new string('x', 5 << 20)));
    }

    public static async Task ACallFailsOverFromASilentNodeAndIsAppliedOnce(TestNode node)
    {
        using var link = new Link(node, loseResponses: true);
        Equal(5, await link.Client.Actor<Account>("once").CallAsync(a => a.Add(5), new() { Timeout = TimeSpan.FromSeconds(90) }));
    }

    public static async Task ARefusalDoesNotHideAnAttemptThatMayHaveRun(TestNode node)
    {
        using var link = new Link(node, loseResponses: false);
        var account = link.Client.Actor<Account>("refused");
        var refusal = await Throws<CallboardException>("", () => account.SendAsync("missing", 1));
        Equal(false, refusal.Message.Contains("may have run", StringComparison.Ordinal));
        link.Break();
        await Throws<CallboardException>("may have run", () => account.SendAsync("missing", 1));
    }

    public static async Task AnIdempotencyKeyDeduplicates(TestNode node)
    {
        var account = node.Client.Actor<Account>("keyed");
        await account.CallAsync(a => a.Add(5), new() { IdempotencyKey = "order-1" });
        Equal(5, await account.CallAsync(a => a.Add(5), new() { IdempotencyKey = "order-1" }));
    }

    public static async Task RetriesEndAtTheDeadlineOrOnCancellation(TestNode node)
    {
        var account = node.Client.Actor<Account>("busy");
        var error = await Throws<ActorException>("BUSY", () => account.CallAsync(a => a.Busy()));
        Equal((true, 50.0, 7), (error.Retryable, error.RetryAfter.TotalSeconds, Guid.Parse(error.IdempotencyKey!).Version));
        using var cancel = new CancellationTokenSource(200);
        await Throws<OperationCanceledException>("", () => account.CallAsync(a => a.Busy(), new() { Timeout = TimeSpan.FromHours(1) }, cancel.Token));
    }

    public static async Task ASubscriptionResumesWithoutAGap(TestNode node)
    {
        using var link = new Link(node, loseResponses: false);
        await using var messages = await link.Client.SubscribeAsync<string>("news.eu");
        await node.Client.PublishAsync("news.eu", 1);
        var first = await messages.FirstAsync();
        await Throws<JsonException>("message", () => _ = first.Value);
        link.Break();
        await node.Client.PublishAsync("news.eu", "two\nlines");
        Equal("two\nlines", (await messages.FirstAsync()).Value);
        await using var resumed = await node.Client.SubscribeAsync<string>("news.eu", first.ResumeToken);
        Equal("two\nlines", (await resumed.FirstAsync()).Value);
        link.Client.Dispose();
        await Throws<OperationCanceledException>("", () => messages.FirstAsync().AsTask());
    }

    public static async Task InvalidSettingsAreRejected()
    {
        await Throws<ArgumentException>("without TLS", () => _ = new CallboardClient(new() { Server = "node.invalid:1", Token = "secret" }));
        foreach (var server in new[] { "localhost", "https://me:secret@localhost:1", "https://localhost:1,http://localhost:2" })
        {
            await Throws<ArgumentException>("must have the form", () => _ = new CallboardClient(new() { Server = server }));
        }
    }

    public static async Task TlsIsVerifiedAndCredentialsAreSent()
    {
        var (folder, key) = (Directory.CreateTempSubdirectory().FullName, $"{Guid.NewGuid():N}{Guid.NewGuid():N}");
        Process Run(string arguments) => Process.Start(new ProcessStartInfo(Environment.GetEnvironmentVariable("CALLBOARD") ?? "callboard", arguments)
        { WorkingDirectory = folder, RedirectStandardOutput = true })!;

        await Run("certs . --client worker -q").WaitForExitAsync();
        await Run("certs other -q").WaitForExitAsync();
        File.WriteAllText($"{folder}/admin.key", key);
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode($"{folder}/admin.key", UnixFileMode.UserRead);
        }
        using var node = Run("serve --data data --listen 127.0.0.1:0 --admin 127.0.0.1:0 --admin-key-file admin.key "
            + "--tls-cert server.pem --tls-key server.key --tls-client-ca ca.pem -o jsonl -q");
        try
        {
            var server = "https://" + JsonElement.Parse((await node.StandardOutput.ReadLineAsync())!).GetProperty("address");
            var ca = $"{folder}/ca.pem";
            await PublishAsync(new() { Server = server, CaFile = ca, Token = $"Bearer {key}\r\n" });
            await PublishAsync(new() { Server = server, CaFile = ca, TokenProvider = _ => new(key) });
            await Throws<CallboardException>("Unauthenticated", () => PublishAsync(new() { Server = server, CaFile = ca }));
            await Throws<CallboardException>("certificate", () => PublishAsync(new() { Server = server, Token = key }));
            await Throws<CallboardException>("certificate", () => PublishAsync(new() { Server = server, Token = key, CaFile = $"{folder}/other/ca.pem" }));
            await Throws<CallboardException>("worker", () =>
                PublishAsync(new() { Server = server, CaFile = ca, CertFile = $"{folder}/worker.pem", CertKeyFile = $"{folder}/worker.key" }));
        }
        finally
        {
            node.Kill();
            await node.WaitForExitAsync();
            Directory.Delete(folder, recursive: true);
        }
    }

    private static async Task PublishAsync(ClientOptions options)
    {
        using var client = new CallboardClient(options);
        await client.PublishAsync("news", 1);
    }
}
