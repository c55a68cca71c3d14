using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>A query with its parameters. Each page reflects every call that was acknowledged before it was requested.</summary>
public sealed class ClientQuery<TRow>
{
    private readonly CallboardClient _client;
    private readonly string _path;
    private readonly JsonElement _argument;

    internal ClientQuery(CallboardClient client, string path, JsonElement argument) => (_client, _path, _argument) = (client, path, argument);

    /// <summary>Returns one page.</summary>
    public async Task<QueryPage<TRow>> PageAsync(QueryOptions? options = null, CancellationToken cancellationToken = default) =>
        JsonCodec.Read<QueryPage<TRow>>(await _client.ReadAsync(_path, Body(options), options?.Timeout, cancellationToken).ConfigureAwait(false), "page");

    /// <summary>Returns the rows of all pages. An actor that changes between two pages may appear twice or not at all.</summary>
    public async IAsyncEnumerable<TRow> RowsAsync(QueryOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        options ??= new();
        do
        {
            var page = await PageAsync(options, cancellationToken).ConfigureAwait(false);
            foreach (var row in page.Rows)
            {
                yield return row;
            }
            options = options with { Cursor = page.NextCursor };
        }
        while (options.Cursor is not null);
    }

    /// <summary>Returns the current page, and then the whole page again after each change or reconnection.</summary>
    public async IAsyncEnumerable<QueryPage<TRow>> WatchAsync(
        QueryOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        // The rows stay JSON, so that a caller who changes a row does not change later pages.
        List<JsonElement> rows = [];
        var whole = new Update(null, null, null, false, null, null);
        await foreach (var json in _client.Live(() => _path, Body(options), options?.Timeout).ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            var update = JsonCodec.Read<Update>(json, "page");
            if (update.Changes is null)
            {
                (whole, rows) = (update, update.Rows ?? throw new JsonException("Cannot read page: it has no rows."));
            }
            foreach (var (index, remove, insert) in update.Changes ?? [])
            {
                rows.RemoveRange(index, remove);
                rows.InsertRange(index, insert);
            }
            yield return new(rows.ConvertAll(row => JsonCodec.Read<TRow>(row, "row")), update.NextCursor, update.Partial, whole.Columns, whole.Index);
        }
    }

    private byte[] Body(QueryOptions? options) => Protocol.Encode(options?.AddTo(_argument) ?? _argument);

    private sealed record Update(List<JsonElement>? Rows, Splice[]? Changes, string? NextCursor, bool Partial, string[]? Columns, string? Index);

    private sealed record Splice(int Index, int Remove, JsonElement[] Insert);
}
