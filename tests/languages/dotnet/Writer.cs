using System.Text.Json;
using System.Text.Json.Nodes;
using Callboard;

internal sealed record Written(bool Stopped);
internal sealed record Followed(List<JsonNode?> Values, string Status);

/// <summary>The types Writer and Tokens of tests/workflows/README.md.</summary>
[CallHistory(MaxAgeMs = 3_600_000, Payloads = true)]
[ActorQuery("all", "SELECT _key", Tool = "Lists the writers.")]
internal sealed class Writer : Actor
{
    public static readonly StreamType<JsonNode?> Tokens = new("Tokens") { Retention = TimeSpan.FromMinutes(10) };

    private static readonly CallboardClient Client = new();

    [Action]
    public Task<Written> WriteAsync(JsonNode request) => ApplyAsync(request, key => Context.WriteStreamAsync(Tokens, key));

    [Action]
    public static async Task<Followed> FollowAsync(string key, CancellationToken cancellationToken)
    {
        var content = await Client.Stream(Tokens, key).ResultAsync(cancellationToken);
        return new([.. content.Values], JsonNamingPolicy.CamelCase.ConvertName(content.Status.ToString()));
    }

    [Action, Tool("Returns its argument.", Name = "echo", Key = "echo-{key}")]
    public static JsonNode? Echo(JsonNode? argument) => argument;

    public static async Task<Written> ApplyAsync(JsonNode request, Func<string, Task<PartWriter<JsonNode?>>> open)
    {
        var key = (string)request["key"]!;
        var writer = await open(key);
        foreach (var value in request["values"]?.AsArray() ?? [])
        {
            await writer.WriteAsync(value);
        }
        while ((bool?)request["endless"] == true && !writer.Stopped)
        {
            await writer.WriteAsync(".");
            await Task.Delay(10);
        }
        await writer.DisposeAsync();
        var marker = $"{Script.Folder}/{key}.thrown";
        if ((bool?)request["throws"] == true && !File.Exists(marker))
        {
            await File.WriteAllTextAsync(marker, "");
            throw new InvalidOperationException("boom");
        }
        return new(writer.Stopped);
    }
}
