using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Finds the <see cref="StateNode.Origin"/> of each value after a turn.</summary>
internal sealed class Lineage
{
    /// <summary>How many removed elements are compared with a new element, so that a long list takes linear time.</summary>
    private const int CandidatesMax = 16;

    private readonly Dictionary<object, StateNode> _before = new(ReferenceEqualityComparer.Instance);
    private readonly Dictionary<object, StateNode> _after = new(ReferenceEqualityComparer.Instance);
    private readonly HashSet<StateNode> _visited = [];

    public Lineage(object state, JsonElement encoded) => Before = StateNode.Snapshot(state, encoded, _before);

    public StateNode Before { get; }

    /// <summary>The objects of the state that was passed to <see cref="Trace"/>.</summary>
    public IEnumerable<StateNode> Objects => _after.Values;

    public StateNode Trace(object state, JsonElement encoded)
    {
        var root = StateNode.Snapshot(state, encoded, _after);
        Link(root, Before);
        return root;
    }

    private void Link(StateNode node, StateNode? replaced)
    {
        if (!_visited.Add(node))
        {
            return;
        }
        var origin = node.Origin = _before.GetValueOrDefault(node.Value) ?? (replaced is not null && IsGone(replaced) ? replaced : null);
        var originals = origin is not null && node.Contract.Kind == JsonTypeInfoKind.Enumerable ? MatchElements(node, origin) : origin?.Children;
        foreach (var (key, child) in node.Children)
        {
            Link(child, originals?.GetValueOrDefault(key));
        }
    }

    /// <summary>Positions in a list shift, so elements are matched by the strongest evidence first.</summary>
    private Dictionary<object, StateNode> MatchElements(StateNode list, StateNode origin)
    {
        var owners = origin.Children.Values.SelectMany(item => item.References.Select(reference => (reference, item)))
            .ToLookup(it => it.reference, it => it.item, ReferenceEqualityComparer.Instance);
        Dictionary<object, StateNode> originals = [];
        foreach (var (index, item) in list.Children)
        {
            var sharing = item.References.Select(reference => owners[reference]).Where(all => all.Count() == 1).SelectMany(all => all);
            if ((_before.GetValueOrDefault(item.Value) ?? sharing.FirstOrDefault(IsGone)) is { } original)
            {
                originals[index] = original;
            }
        }
        var free = origin.Children.Values.Where(IsGone).Except(originals.Values).ToHashSet();
        MatchEqual(list, origin, originals, free);
        MatchSimilar(list, origin, originals, free);
        return originals;
    }

    /// <summary>Matches the values that have no identity, and the elements of a list that was copied deeply.</summary>
    private static void MatchEqual(StateNode list, StateNode origin, Dictionary<object, StateNode> originals, HashSet<StateNode> free)
    {
        var isDeepCopy = originals.Count == 0;
        var removed = origin.Children.Where(it => free.Contains(it.Value)).ToLookup(it => TextOf(it.Value));
        var added = list.Children.Where(it => !originals.ContainsKey(it.Key) && (isDeepCopy || (it.Value.Value is ValueType && !it.Value.References.Any())));
        foreach (var group in added.ToLookup(it => TextOf(it.Value), it => it.Key).Where(it => it.Key is not null))
        {
            var equal = removed[group.Key].Select(it => it.Key).ToList();
            // If one of several equal elements has changed, the others have kept their positions.
            var unmoved = equal.Count == group.Count() ? [] : equal.Intersect(group).ToList();
            foreach (var (index, oldIndex) in unmoved.Zip(unmoved).Concat(group.Except(unmoved).Zip(equal.Except(unmoved))))
            {
                free.Remove(originals[index] = origin.Children[oldIndex]);
            }
        }
    }

    /// <summary>Matches a new element with a removed one that had the same neighbor, if they agree in at least half of their fields.</summary>
    private static void MatchSimilar(StateNode list, StateNode origin, Dictionary<object, StateNode> originals, HashSet<StateNode> free)
    {
        var elements = origin.Children.Values.Distinct().ToList();
        var positions = elements.Index().ToDictionary(it => it.Item, it => it.Index);
        var next = 0;
        foreach (var (index, item) in list.Children)
        {
            var candidates = elements.Skip(next).Take(CandidatesMax).TakeWhile(free.Contains);
            if (!originals.ContainsKey(index) && candidates.MaxBy(it => Similarity(item, it)) is { } best && Similarity(item, best) >= 0.5)
            {
                free.Remove(originals[index] = best);
            }
            if (originals.TryGetValue(index, out var original) && positions.TryGetValue(original, out var position))
            {
                next = position + 1;
            }
        }
    }

    /// <summary>Returns the share of equal children. A child that has children itself counts in part.</summary>
    private static double Similarity(StateNode node, StateNode old)
    {
        if (node.Contract != old.Contract || node.Encoded.ValueKind == JsonValueKind.Undefined)
        {
            return 0;
        }
        return JsonCodec.Same(node.Encoded, old.Encoded)
            ? 1
            : node.Children.Sum(it => old.Children.TryGetValue(it.Key, out var child) ? Similarity(it.Value, child) : 0)
                / Math.Max(1, Math.Max(node.Children.Count, old.Children.Count));
    }

    private static string? TextOf(StateNode node) => node.Encoded.ValueKind == JsonValueKind.Undefined ? null : node.Encoded.GetRawText();

    private bool IsGone(StateNode node) => !_after.ContainsKey(node.Value);
}
