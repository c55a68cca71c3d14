using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>
/// Finds the <see cref="StateNode.Origin"/> of each value after a turn. A wrong origin would give a value the stored data of another,
/// so a value has no origin if the evidence is missing or contradictory.
/// </summary>
internal sealed class Lineage
{
    private readonly Dictionary<object, StateNode> _before = new(ReferenceEqualityComparer.Instance);
    private readonly Dictionary<object, StateNode> _after = new(ReferenceEqualityComparer.Instance);
    private readonly HashSet<StateNode> _visited = [];

    /// <summary>The stored value that held a string or an object, if no other value held that instance.</summary>
    private Dictionary<object, StateNode> _owners = [];

    public Lineage(object state, JsonElement encoded) => Before = StateNode.Snapshot(state, encoded, _before);

    public StateNode Before { get; }

    /// <summary>The objects of the state that was passed to <see cref="Trace"/>.</summary>
    public IEnumerable<StateNode> Objects => _after.Values;

    /// <summary>The stored values whose place was taken by a value that is not known to be their copy.</summary>
    public List<StateNode> Displaced { get; } = [];

    /// <summary>
    /// <paramref name="reread"/> is the stored state, decoded again. The instances that both decodings contain are constants,
    /// such as a default string or an empty immutable list. A new object has those too, so they do not identify a copy.
    /// </summary>
    public StateNode Trace(object state, JsonElement encoded, object reread)
    {
        var constants = StateNode.Snapshot(reread, Before.Encoded, new(ReferenceEqualityComparer.Instance)).Tree()
            .SelectMany(node => node.References).ToHashSet(ReferenceEqualityComparer.Instance);
        _owners = Before.Tree().SelectMany(node => node.References.Select(reference => (reference, node)))
            .GroupBy(it => it.reference, it => it.node, ReferenceEqualityComparer.Instance)
            .Where(it => !constants.Contains(it.Key) && it.Distinct().Count() == 1)
            .ToDictionary(it => it.Key!, it => it.First(), (IEqualityComparer<object>)ReferenceEqualityComparer.Instance);
        var root = StateNode.Snapshot(state, encoded, _after);
        Link(root, Before);
        return root;
    }

    public bool IsGone(StateNode node) => !_after.ContainsKey(node.Value);

    private void Link(StateNode node, StateNode? replaced)
    {
        if (!_visited.Add(node))
        {
            return;
        }
        var origin = node.Origin = _before.GetValueOrDefault(node.Value) ?? (replaced is not null && IsGone(replaced) ? replaced : null);
        var originals = origin is null ? null
            : node.Contract.Kind == JsonTypeInfoKind.Enumerable ? MatchElements(node, origin) : MatchMembers(node, origin);
        foreach (var (key, child) in node.Children)
        {
            Link(child, originals?.GetValueOrDefault(key));
        }
    }

    /// <summary>The value of a property or a dictionary key succeeds the previous one, unless it is evidently another object.</summary>
    private Dictionary<object, StateNode> MatchMembers(StateNode node, StateNode origin)
    {
        Dictionary<object, StateNode> originals = new(origin.Children);
        foreach (var (key, child) in node.Children.Where(it => it.Value.Contract.Kind == JsonTypeInfoKind.Object && !_before.ContainsKey(it.Value.Value)))
        {
            if (originals.TryGetValue(key, out var old) && !Succeeds(child, old))
            {
                originals.Remove(key);
                Displaced.Add(old);
            }
        }
        return originals;
    }

    private bool Succeeds(StateNode node, StateNode old)
    {
        var sources = Sources(node).Where(it => it.Contract == node.Contract).ToList();
        return node.Id is { } id && old.Id is { } oldId ? id == oldId : sources is [] || sources.Contains(old);
    }

    /// <summary>Positions in a list shift, so elements are matched by their instance, their id, a shared instance, or equal content.</summary>
    private Dictionary<object, StateNode> MatchElements(StateNode list, StateNode origin)
    {
        var elements = origin.Children.Values.ToHashSet();
        var byId = elements.Where(it => it.Id is not null).ToLookup(it => it.Id);
        Dictionary<object, StateNode> originals = [];
        foreach (var (index, item) in list.Children)
        {
            var sameId = byId[item.Id].Take(2).ToList();
            var candidates = sameId is [_] ? sameId : [.. Sources(item).Where(it => it.Contract == item.Contract || elements.Contains(it))];
            var copied = candidates is [var only] && elements.Contains(only) && IsGone(only) && Succeeds(item, only) ? only : null;
            if ((_before.GetValueOrDefault(item.Value) ?? copied) is { } original)
            {
                originals[index] = original;
            }
        }
        MatchEqual(list, origin, originals);
        var matched = originals.Values.ToHashSet();
        Displaced.AddRange(list.Children.Keys.Except(originals.Keys).Select(origin.Children.GetValueOrDefault).OfType<StateNode>().Except(matched));
        return originals;
    }

    /// <summary>Matches the values that have no identity, and the elements of a list that was copied deeply.</summary>
    private void MatchEqual(StateNode list, StateNode origin, Dictionary<object, StateNode> originals)
    {
        var (isDeepCopy, matched) = (originals.Count == 0, originals.Values.ToHashSet());
        var removed = origin.Children.Where(it => IsGone(it.Value) && !matched.Contains(it.Value)).ToLookup(it => TextOf(it.Value), it => (int)it.Key);
        var added = list.Children.Where(it => !originals.ContainsKey(it.Key) && (isDeepCopy || (it.Value.Value is ValueType && !Sources(it.Value).Any())));
        foreach (var group in added.ToLookup(it => TextOf(it.Value), it => (int)it.Key).Where(it => it.Key is not null))
        {
            var isScalar = list.Children[group.First()].Contract.Kind == JsonTypeInfoKind.None;
            foreach (var (index, oldIndex) in PairEqual([.. group], [.. removed[group.Key]], isScalar))
            {
                originals[index] = origin.Children[oldIndex];
            }
        }
    }

    /// <summary>Only their positions distinguish equal elements, so they are paired if none has moved, or if all have moved together.</summary>
    private static IEnumerable<(int Index, int OldIndex)> PairEqual(int[] indexes, int[] oldIndexes, bool isScalar)
    {
        var unmoved = indexes.Length == oldIndexes.Length ? [] : oldIndexes.Intersect(indexes).ToList();
        var moved = indexes.Except(unmoved).Zip(oldIndexes.Except(unmoved)).ToList();
        var isCertain = indexes.Length == oldIndexes.Length
            ? moved.DistinctBy(it => it.First - it.Second).Count() == 1
            : unmoved.Count == oldIndexes.Length;
        // Equal scalars differ only in digits that the type cannot hold, so a wrong pair does no harm.
        return isCertain || isScalar ? unmoved.Zip(unmoved).Concat(moved) : [];
    }

    /// <summary>The stored values from which a value has taken a string or an object.</summary>
    private IEnumerable<StateNode> Sources(StateNode node) => node.References.Select(_owners.GetValueOrDefault).OfType<StateNode>().Distinct();

    private static string? TextOf(StateNode node) => node.Encoded.ValueKind == JsonValueKind.Undefined ? null : node.Encoded.GetRawText();
}
