using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>A client's handle for a resumable stream, which need not exist yet.</summary>
public sealed class StreamRef<T>
{
    private readonly CallboardClient _client;
    private readonly ClientRef<Actor> _stream;

    internal StreamRef(CallboardClient client, ClientRef<Actor> stream) => (_client, _stream) = (client, stream);

    /// <summary>Returns the pages after a position, until the stream ends. It reconnects by itself. Leaving the loop does not stop the stream.</summary>
    public async IAsyncEnumerable<StreamPage<T>> FollowAsync(long after = 0, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        var path = CallboardClient.PathOf(_stream.Id.System, _stream.Id.Type, _stream.Id.Key, "read");
        await foreach (var json in _client.Live(() => $"{path}?after={after}", null, null).ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            var page = JsonCodec.Read<StreamPage<T>>(json, "page");
            after = page.Position;
            yield return page;
            if (page is { More: false, Status: not (StreamStatus.Absent or StreamStatus.Open) })
            {
                yield break;
            }
        }
    }

    /// <summary>Returns the values so far, without waiting for further ones.</summary>
    public Task<StreamContent<T>> CurrentAsync(CancellationToken cancellationToken = default) => ReadAsync(toEnd: false, cancellationToken);

    /// <summary>Waits for the stream's end, and returns its values.</summary>
    public Task<StreamContent<T>> ResultAsync(CancellationToken cancellationToken = default) => ReadAsync(toEnd: true, cancellationToken);

    /// <summary>Ends the stream at once, and keeps its values. The writer learns of it with its next batch.</summary>
    public Task StopAsync(CancellationToken cancellationToken = default) => _stream.CallAsync<object?>("stop", null, null, cancellationToken);

    private async Task<StreamContent<T>> ReadAsync(bool toEnd, CancellationToken cancellationToken)
    {
        var content = new StreamContent<T>();
        await foreach (var page in FollowAsync(0, cancellationToken).ConfigureAwait(false))
        {
            content.Apply(page);
            if (!toEnd && !page.More)
            {
                break;
            }
        }
        return content;
    }
}
