namespace Callboard;

/// <summary>Writes one part of a resumable stream. If the turn or the step is repeated, its new attempt replaces the part. It is thread-safe.</summary>
public sealed class PartWriter<T> : IAsyncDisposable
{
    private readonly StreamSender _sender;

    internal PartWriter(StreamSender sender) => _sender = sender;

    /// <summary>Whether a caller has stopped the stream. The writer learns of that with its next batch.</summary>
    public bool Stopped => _sender.Stopped;

    /// <summary>A token for the source of the values. It is cancelled once the writer sends no more values.</summary>
    public CancellationToken CancellationToken => _sender.Token;

    /// <summary>Queues a value, or drops it if the stream was stopped. It waits while more than 1 MiB is queued, and throws the error of an earlier batch.</summary>
    public Task WriteAsync(T value) => _sender.WriteAsync(JsonCodec.Write(value, typeof(T), "value"));

    /// <summary>Waits until all values are stored, and throws an error that no write has thrown. The SDK calls it when the action or the step returns.</summary>
    public ValueTask DisposeAsync() => new(_sender.CloseAsync());
}

/// <summary>The writers of a turn, or of one attempt of a step.</summary>
internal sealed class PartWriters(Callbacks callbacks, string part, CancellationToken aborted)
{
    private readonly List<(ActorId Stream, StreamSender Sender)> _opened = [];
    private bool _ended;

    public async Task<PartWriter<T>> OpenAsync<T>(StreamType<T> type, string key)
    {
        var stream = new ActorId(type.Name, JsonCodec.ValidText(key, "The stream's key"));
        StreamSender sender;
        lock (_opened)
        {
            if (_ended)
            {
                throw new InvalidOperationException("A stream cannot be opened after the action or the step has returned.");
            }
            var earlier = _opened.Count(it => it.Stream == stream);
            sender = new(callbacks, stream, earlier == 0 ? part : $"{part}#{earlier + 1}", aborted);
            _opened.Add((stream, sender));
        }
        await sender.OpenAsync().ConfigureAwait(false);
        return new(sender);
    }

    /// <summary>Sends the queued values.</summary>
    public Task CloseAsync() => Task.WhenAll(End().Select(sender => sender.CloseAsync()));

    /// <summary>Drops the queued values.</summary>
    public void Abandon() => End().ForEach(sender => sender.Dispose());

    private List<StreamSender> End()
    {
        lock (_opened)
        {
            _ended = true;
            return _opened.ConvertAll(it => it.Sender);
        }
    }
}
