using System.Collections.Concurrent;
using System.Reflection;
using System.Reflection.Emit;
using System.Security.Cryptography;

namespace Callboard;

/// <summary>A call that returns another value in each replay.</summary>
/// <param name="IsClock">False for a random value.</param>
/// <param name="Call">Such as "DateTime.UtcNow".</param>
/// <param name="Place">The application's method that contains the call.</param>
internal sealed record NativeValue(bool IsClock, string Call, string Place);

/// <summary>Finds the clocks and random values that a workflow uses outside its steps. The runtime cannot intercept these calls.</summary>
internal sealed class NativeValues
{
    private const int MethodsMax = 1_024;
    private static readonly ConcurrentDictionary<MethodInfo, NativeValue[]> Known = new();

    private readonly HashSet<MethodBase> _methods = [];
    private readonly List<NativeValue> _found = [];

    /// <summary>Returns at most one clock and one random value.</summary>
    public static NativeValue[] Of(MethodInfo function) => Known.GetOrAdd(function, it =>
    {
        NativeValues search = new();
        search.Read(it);
        return [.. search._found.DistinctBy(value => value.IsClock)];
    });

    /// <summary>Stopwatch and Environment.TickCount64 are missing, because they usually only measure.</summary>
    private static bool IsClock(Type type, MethodBase method) => method.Name switch
    {
        "get_Now" or "get_UtcNow" or "get_Today" => type == typeof(DateTime) || type == typeof(DateTimeOffset),
        nameof(TimeProvider.GetUtcNow) or nameof(TimeProvider.GetLocalNow) => type == typeof(TimeProvider),
        _ => false,
    };

    private static bool IsRandom(Type type, MethodBase method) => method.Name switch
    {
        nameof(Guid.NewGuid) or nameof(Guid.CreateVersion7) => type == typeof(Guid),
        nameof(Path.GetRandomFileName) => type == typeof(Path),
        "get_Shared" => type == typeof(Random),
        ".ctor" => type == typeof(Random) && method.GetParameters() is [],
        _ => type == typeof(RandomNumberGenerator),
    };

    private static bool HasParameter<T>(MethodBase method) => method.GetParameters().Any(it => it.ParameterType == typeof(T));

    private static bool UsesContext(MemberInfo member) =>
        member.DeclaringType == typeof(WorkflowContext) && member.Name != $"get_{nameof(WorkflowContext.Id)}"
        || member is MethodBase method && HasParameter<WorkflowContext>(method);

    /// <summary>Any other delegate may end up in a step.</summary>
    private static bool IsBranch(MethodBase method) =>
        !HasParameter<StepAttempt>(method) && (HasParameter<WorkflowContext>(method) || MethodCode.UsesOf(method).Any(it => UsesContext(it.Member)));

    private static bool IsLinq(MemberInfo member) => member.DeclaringType == typeof(Enumerable);

    /// <summary>The compiler names a lambda or a local function after the method that contains it, as in "&lt;Run&gt;b__0".</summary>
    private static string PlaceOf(MethodBase method)
    {
        var type = method.DeclaringType!;
        var owner = UsedFields.IsClosure(type) ? type.DeclaringType ?? type : type;
        return $"{owner.Name.Split('`')[0]}.{method.Name.TrimStart('<').Split('>')[0].TrimStart('.')}";
    }

    private void Read(MethodBase method)
    {
        if (_methods.Count == MethodsMax || !_methods.Add(method))
        {
            return;
        }
        try
        {
            var uses = MethodCode.UsesOf(method);
            // All runs share a static generator, so a seed does not help.
            var shared = uses.Where(it => it.Member is FieldInfo { IsStatic: true } field && field.FieldType == typeof(Random));
            _found.AddRange(shared.Select(it => new NativeValue(IsClock: false, it.Member.Name, PlaceOf(method))));
            var calls = uses.Where(it => it.Member is MethodBase).ToList();
            foreach (var (at, (instruction, member)) in calls.Index())
            {
                // The delegate's constructor lies between a lambda and the method that receives it.
                var isRunByLinq = at + 2 < calls.Count && IsLinq(calls[at + 2].Member);
                var isDelegate = instruction == OpCodes.Ldftn || instruction == OpCodes.Ldvirtftn;
                if (!isDelegate || isRunByLinq || member.Module == method.Module && IsBranch((MethodBase)member))
                {
                    OnCall(method, (MethodBase)member);
                }
            }
        }
        catch (Exception error) when (MethodCode.IsLoadFailure(error))
        {
            // The code may never reach the missing type.
        }
    }

    private void OnCall(MethodBase caller, MethodBase called)
    {
        if (called.DeclaringType is not { } type || type.Assembly == typeof(NativeValues).Assembly)
        {
            return;
        }
        if (IsClock(type, called) || IsRandom(type, called))
        {
            var call = called.IsConstructor ? $"new {type.Name}()" : $"{type.Name}.{called.Name.Replace("get_", "")}";
            _found.Add(new(IsClock(type, called), call, PlaceOf(caller)));
        }
        else if (called.Module == caller.Module || HasParameter<WorkflowContext>(called))
        {
            Read(called);
        }
    }
}
