using System.Text.Json.Nodes;

namespace Callboard;

/// <summary>The options of a query.</summary>
public sealed record QueryOptions
{
    /// <summary>The <see cref="QueryPage{TRow}.NextCursor"/> of the previous page.</summary>
    public string? Cursor { get; init; }

    /// <summary>The number of rows per page, at most 1,000. The default is 100, or the query's LIMIT.</summary>
    public int? PageSize { get; init; }

    /// <summary>Instead of <see cref="PageSize"/>: the number of rows to read from one snapshot, at most 20,000.</summary>
    public int? ListSize { get; init; }

    /// <summary>Whether an ad-hoc query may read all actors of the type if no index supports it.</summary>
    public bool? AllowScan { get; init; }

    /// <summary>How many actors an ad-hoc query may read. The default is 100,000.</summary>
    public long? ScanBudget { get; init; }

    /// <summary>The time limit of one page, including retries. For a live query, it applies to the first page.</summary>
    public TimeSpan? Timeout { get; init; }

    internal static JsonElement Encode(object? parameters) =>
        JsonCodec.Write(parameters ?? new JsonObject(), typeof(object), "parameters") is { ValueKind: JsonValueKind.Object } json
            ? json
            : throw new ArgumentException("The parameters of a query must be an object, such as new { maxPrice = 10 }.");

    internal JsonElement AddTo(JsonElement argument)
    {
        var fields = JsonObject.Create(argument)!;
        (string, JsonNode? Value)[] options =
            [("cursor", Cursor), ("pageSize", PageSize), ("listSize", ListSize), ("allowScan", AllowScan), ("scanBudget", ScanBudget)];
        foreach (var (name, value) in options.Where(it => it.Value is not null))
        {
            fields[name] = value;
        }
        return JsonSerializer.SerializeToElement(fields);
    }
}

/// <summary>One page of a query's result.</summary>
/// <param name="Rows">The rows: an <see cref="ActorRow{TState}"/> for SELECT *, and otherwise a record of the columns.</param>
/// <param name="NextCursor">The cursor of the next page, or null on the last page.</param>
/// <param name="Partial">Whether the scan budget ended this page early, or a projection may differ from its sources.</param>
/// <param name="Columns">For an ad-hoc query, the names of the columns.</param>
/// <param name="Index">For an ad-hoc query, the index that it used.</param>
public sealed record QueryPage<TRow>(IReadOnlyList<TRow> Rows, string? NextCursor, bool Partial, IReadOnlyList<string>? Columns, string? Index);

/// <summary>A row of SELECT *.</summary>
/// <param name="Key">The actor's key.</param>
/// <param name="State">The state as it is stored, before any migration, or null if the actor has none.</param>
/// <param name="Tags">The actor's tags.</param>
/// <param name="StateVersion">The version of the stored state.</param>
public sealed record ActorRow<TState>(string Key, TState? State, Metadata Tags, int StateVersion = 0);
