using System.Collections;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text;

namespace Callboard;

/// <summary>The variables that the lambda of a step uses, as they were at one moment.</summary>
internal sealed class CapturedValues
{
    /// <summary>What each variable adds to <see cref="Size"/> beside its content.</summary>
    private const int VariableSize = 64;

    private readonly Delegate _lambda;
    private readonly Ownership _ownership;
    private readonly List<Variable> _variables = [];
    private readonly SortedSet<string> _shape = new(StringComparer.Ordinal);

    public CapturedValues(Delegate lambda, Ownership ownership)
    {
        (_lambda, _ownership) = (lambda, ownership);
        foreach (var (name, value) in ownership.VariablesOf(lambda))
        {
            _shape.Add(name);
            _variables.Add(new(name, value is null, SurfaceOf(value), new ValueText(ownership, _shape).Of(value)));
        }
    }

    /// <summary>A measure of the work to read the variables again.</summary>
    public int Size => _variables.Sum(it => VariableSize + it.Content.Length);

    /// <summary>Returns the value for the request's field "captured". A deploy that adds a variable or a field changes only its shape.</summary>
    public string? Describe() => _variables.All(it => it.Content is "")
        ? null
        : $"{Digest(string.Join(',', _shape))}:{Digest(string.Join(',', _variables.Select(it => it.Content)))}";

    public CapturedValues ReadAgain() => new(_lambda, _ownership);

    /// <summary>Ignores the fields of an object, because the function may change some that the step does not read.</summary>
    public string? FindReplaced(CapturedValues later) => Find(later, (old, current) => !old.IsNull && old.Surface != current.Surface);

    public string? FindChanged(CapturedValues later) => Find(later, (old, current) => old != current);

    private static string Digest(string text) => Convert.ToHexString(SHA256.HashData(Encoding.UTF8.GetBytes(text)));

    private string? Find(CapturedValues later, Func<Variable, Variable, bool> differs) =>
        _variables.Zip(later._variables).FirstOrDefault(it => differs(it.First, it.Second)).First?.Name;

    private string SurfaceOf(object? value) => value switch
    {
        string or ValueType => new ValueText(_ownership, new HashSet<string>()).Of(value),
        ICollection items when _ownership.IsOwn(items) && ValueText.IsOrderedCollection(items) => $"{RuntimeHelpers.GetHashCode(items)} {items.Count}",
        _ => $"{RuntimeHelpers.GetHashCode(value)}",
    };

    private sealed record Variable(string Name, bool IsNull, string Surface, string Content);
}
