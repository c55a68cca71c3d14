using Callboard;

internal enum Colour { RED, BLUE }
internal sealed record Sample(
    DateTimeOffset? At = null, TimeSpan? Span = null, long? Whole = null, double? Real = null, decimal? Price = null, byte[]? Bytes = null,
    string? Text = null, Colour? Colour = null, List<long>? List = null, Dictionary<string, int>? Map = null,
    OrderedDictionary<string, int>? Ranking = null);
internal sealed record Kept(Sample? Sample);
internal sealed record Delivery(string To, Sample Sample);

/// <summary>The C# type of the table of values.</summary>
internal sealed class ValuesDotnet : Actor<Kept>
{
    [Action]
    public Sample Keep(Sample sample)
    {
        State = new(sample);
        return sample;
    }

    [Action]
    public Task<Sample> PassAsync(Delivery delivery) => Context.Actor(delivery.To, Context.Key).CallAsync<Sample>("keep", Keep(delivery.Sample));

    [Action]
    public Sample Stamp() => new(At: Context.Now);

    [Action]
    public void Touch() => State = new((State.Sample ?? new()) with { Text = "touched" });
}
