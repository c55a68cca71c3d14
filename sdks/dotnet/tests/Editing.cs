using System.Text;

namespace Callboard.Tests;

/// <summary>Runs one turn on a stored state. The JSON has single quotes, to avoid escapes.</summary>
internal static class Editing
{
    public static Task Store<T>(T value, string expected) => Edit<T>("null", _ => value, expected);

    public static Task Edit<T>(string stored, Func<T, T> edit, string expected, string action = "run") =>
        Run(() => new Editor<T>(edit), stored, expected, action);

    public static Task Reply<T>(T value, string expected) => Run(() => new Replier<T>(value), null, expected);

    /// <summary>A stored state of null means a new actor. Returns the turn's result.</summary>
    public static async Task<string> Run<TActor>(
        Func<TActor> create, string? stored, string expected, string action = "run", Action<string>? log = null) where TActor : Actor
    {
        var endpoint = new ActorHost { Secret = EndpointTests.Secret, Log = log ?? (_ => { }) }.Add(create).CreateEndpoint();
        var turn = stored is null ? EndpointTests.Turn(action).Replace(",\"state\":null", "") : EndpointTests.Turn(action, stored.Replace('\'', '"'));
        var result = Encoding.UTF8.GetString((await EndpointTests.PostAsync(endpoint, turn)).Body.Span).Replace('"', '\'');
        Contains(expected, result);
        return result;
    }
}

[Actor(Name = "T")]
internal class Editor<T>(Func<T, T> edit) : Actor<T>
{
    [Action]
    public void Run() => State = edit(State);
}

[Actor(Name = "T")]
internal sealed class Replier<T>(T value) : Actor
{
    [Action]
    public T Run() => value;
}
