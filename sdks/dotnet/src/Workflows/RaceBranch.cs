namespace Callboard;

/// <summary>One branch of RaceAsync. When it loses, the node stops the operations whose names start with its prefix.</summary>
internal sealed class RaceBranch(string prefix)
{
    private static readonly AsyncLocal<RaceBranch?> Innermost = new();

    private readonly RaceBranch? _parent = Innermost.Value;

    public string Prefix => prefix;

    public bool HasLost { get; set; }

    /// <summary>Whether the branch has begun a shielded operation.</summary>
    public bool HasCleanUp { get; set; }

    /// <summary>Returns the branches that contain the running code.</summary>
    public static IEnumerable<RaceBranch> Enclosing()
    {
        for (var branch = Innermost.Value; branch is not null; branch = branch._parent)
        {
            yield return branch;
        }
    }

    /// <summary>Takes the rest of the calling async method out of all branches.</summary>
    public static void Leave() => Innermost.Value = null;

    public async Task<T> RunAsync<T>(Func<Task<T>> code)
    {
        Innermost.Value = this;
        return await code();
    }
}
