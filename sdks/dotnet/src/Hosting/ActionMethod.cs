using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>A validated method with <see cref="ActionAttribute"/>.</summary>
internal sealed class ActionMethod
{
    private static readonly ConcurrentDictionary<MethodInfo, ActionMethod> Cache = new();

    private readonly ParameterInfo[] _parameters;
    private readonly MethodInfo? _asTask;
    private readonly PropertyInfo? _taskResult;
    private readonly bool _requiresArgument;

    private ActionMethod(MethodInfo method)
    {
        ArgumentException Invalid(string problem) => new($"{method.DeclaringType?.Name}.{method.Name} is not a valid action: {problem}.");

        Method = method;
        Settings = method.GetCustomAttribute<ActionAttribute>() ?? throw Invalid("it has no [Action] attribute");
        var name = method.Name.EndsWith("Async", StringComparison.Ordinal) ? method.Name[..^"Async".Length] : method.Name;
        Name = Settings.Name ?? JsonNamingPolicy.CamelCase.ConvertName(name);
        _parameters = method.GetParameters();
        var arguments = _parameters.Where(it => it.ParameterType != typeof(CancellationToken)).ToList();
        if (arguments.Count > 1 || method.IsGenericMethod || arguments.Any(it => it.ParameterType.IsByRef))
        {
            throw Invalid("it must take at most one argument by value, and not be generic. Combine several arguments in a record");
        }
        var declared = method.ReturnType;
        var isValueTask = (declared.IsGenericType ? declared.GetGenericTypeDefinition() : declared) is var kind
            && (kind == typeof(ValueTask) || kind == typeof(ValueTask<>));
        _asTask = isValueTask ? declared.GetMethod(nameof(ValueTask.AsTask)) : null;
        var returned = _asTask?.ReturnType ?? declared;
        var isTask = returned.IsAssignableTo(typeof(Task));
        if (!isTask && (method.IsDefined(typeof(AsyncStateMachineAttribute))
            || (returned.GetMethod("GetAwaiter") ?? returned.GetMethod("GetAsyncEnumerator")) is not null))
        {
            throw Invalid("an asynchronous action must return Task, Task<T>, ValueTask or ValueTask<T>");
        }
        _taskResult = isTask ? returned.GetProperty("Result") : null;
        ReplyType = isTask || returned == typeof(void) ? _taskResult?.PropertyType : returned;
        Parameter = arguments.SingleOrDefault();
        _requiresArgument = Parameter is not null && new NullabilityInfoContext().Create(Parameter).WriteState == NullabilityState.NotNull;
    }

    public MethodInfo Method { get; }
    public ActionAttribute Settings { get; }
    public string Name { get; }
    public ParameterInfo? Parameter { get; }
    public Type? ReplyType { get; }

    public static ActionMethod Of(MethodInfo method) => Cache.GetOrAdd(method, it => new(it));

    public object? ReadArgument(Turn turn)
    {
        if (Parameter is null)
        {
            return null;
        }
        if (Parameter.HasDefaultValue && (turn.OmitsArgument || (_requiresArgument && turn.Argument.ValueKind == JsonValueKind.Null)))
        {
            return DeclaredDefaults.Of(Parameter);
        }
        var argument = JsonCodec.Read(turn.Argument, Parameter.ParameterType, "argument");
        return argument is null && _requiresArgument ? throw new JsonException($"The action {Name} requires an argument.") : argument;
    }

    public async Task<object?> InvokeAsync(Actor actor, object? argument, CancellationToken cancellationToken)
    {
        var arguments = Array.ConvertAll(_parameters, it => it == Parameter ? argument : cancellationToken);
        var returned = Method.Invoke(actor, BindingFlags.DoNotWrapExceptions, null, arguments, null);
        if ((_asTask?.Invoke(returned, BindingFlags.DoNotWrapExceptions, null, null, null) ?? returned) is not Task task)
        {
            return returned;
        }
        await task.ConfigureAwait(false);
        return _taskResult?.GetValue(task);
    }
}
