using System.Reflection;
using System.Text.Json.Nodes;

namespace Callboard;

/// <summary>A registered actor class.</summary>
internal sealed class ActorType
{
    private const string DefaultReceiver = "receive";
    private const BindingFlags AllMethods = BindingFlags.Instance | BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic;

    private readonly Type _type;

    public ActorType(Type type, Func<IServiceProvider?, Actor> create)
    {
        (_type, Name, Create) = (type, NameOf(type), create);
        Settings = type.GetCustomAttribute<ActorAttribute>() ?? new();
        var methods = type.GetMethods(AllMethods).Where(method => method.GetCustomAttributes().Any(it =>
            it is ActionAttribute or IntervalAttribute or SubscribeAttribute or RetryAttribute or ProjectionSourceAttribute or ToolAttribute));
        foreach (var action in methods.Select(ActionMethod.Of))
        {
            if (!Actions.TryAdd(action.Name, action))
            {
                throw new ArgumentException($"{Name} has two actions named {action.Name}. Rename one with [Action(Name = ...)].");
            }
        }
        Workflow = type.IsAssignableTo(typeof(IWorkflow)) ? type.GetCustomAttribute<WorkflowAttribute>() ?? new() : null;
        if (Actions.Count == 0 && Workflow is null)
        {
            throw new ArgumentException($"{Name} has no actions. Mark its methods with [Action].");
        }
        if (Workflow is null && type.IsDefined(typeof(ToolAttribute)))
        {
            throw new ArgumentException($"{Name} has the attribute [Tool], but is not a workflow. Move the attribute to an action.");
        }
    }

    public string Name { get; }
    public Func<IServiceProvider?, Actor> Create { get; }
    public ActorAttribute Settings { get; }
    public WorkflowAttribute? Workflow { get; }
    public SortedDictionary<string, ActionMethod> Actions { get; } = new(StringComparer.Ordinal);

    /// <summary>The compiler derives this id from the content of the class's assembly.</summary>
    public Guid Build => _type.Module.ModuleVersionId;

    public static string NameOf(Type type) => type.GetCustomAttribute<ActorAttribute>()?.Name ?? type.GetCustomAttribute<WorkflowAttribute>()?.Name ?? type.Name;

    /// <summary>Returns a factory that takes the constructor's arguments from a service provider.</summary>
    public static Func<IServiceProvider?, Actor> Injector(Type type)
    {
        var constructor = type.GetConstructors() is [var only]
            ? only
            : throw new ArgumentException($"{type.Name} needs exactly one public constructor, or a factory.");
        var parameters = constructor.GetParameters();
        object? Resolve(IServiceProvider? services, ParameterInfo it) => services?.GetService(it.ParameterType) ?? (it.HasDefaultValue
            ? DeclaredDefaults.Of(it)
            : throw new InvalidOperationException($"{type.Name} needs a {it.ParameterType.Name}. Provide it in Services, or use a factory."));
        return services =>
            (Actor)constructor.Invoke(BindingFlags.DoNotWrapExceptions, null, Array.ConvertAll(parameters, it => Resolve(services, it)), null);
    }

    /// <summary>Returns the type's entry in the manifest.</summary>
    public JsonObject Describe() => Merge(Settings, new
    {
        Name,
        Workflow = Workflow is null ? null : new
        {
            Workflow.RetentionMs,
            Signals = Workflow.Signals?.Select(name => new { name }),
            Tool = _type.GetCustomAttribute<ToolAttribute>()?.Describe(),
        },
        Actions = Actions.Values.Select(action => Merge(action.Settings, new
        {
            action.Name,
            Retry = action.Method.GetCustomAttribute<RetryAttribute>() is { } retry ? Merge(retry, new { }) : null,
            Tool = action.Method.GetCustomAttribute<ToolAttribute>()?.Describe(),
        })),
        Timers = Each<IntervalAttribute>((action, it) => new { action, IntervalMs = Positive(it.Milliseconds, $"The interval of {action}") }),
        Subscriptions = Each<SubscribeAttribute>((action, it) =>
            new { Action = action == DefaultReceiver ? null : action, it.Channel, Deliver = it.EveryActor ? "every" : null }),
        Indexes = UnlessEmpty(_type.GetCustomAttributes<ActorIndexAttribute>().Select(it => new { it.Name, it.Fields })),
        Queries = UnlessEmpty(_type.GetCustomAttributes<ActorQueryAttribute>().Select(it => new { it.Name, it.Sql, it.PageSize, Tool = it.DescribeTool() })),
        Sources = UnlessEmpty(Each<ProjectionSourceAttribute>((action, it) =>
            new { it.Type, action, it.Key, it.Fields, it.SourceActions, it.StateOnly })),
        Log = _type.GetCustomAttribute<ActorLogAttribute>() is { } log ? Merge(log, new { }) : null,
        CallHistory = _type.GetCustomAttribute<CallHistoryAttribute>() is { } calls ? Merge(calls, new { }) : null,
    });

    /// <summary>An older proxy rejects the fields that it does not know, even if they are empty.</summary>
    private static List<object>? UnlessEmpty(IEnumerable<object> items) => items.ToList() is [_, ..] list ? list : null;

    private IEnumerable<object> Each<T>(Func<string, T, object> describe) where T : Attribute =>
        Actions.Values.SelectMany(action => action.Method.GetCustomAttributes<T>().Select(it => describe(action.Name, it)));

    /// <summary>Adds the specified properties of an attribute. They are named like the manifest's fields.</summary>
    private JsonObject Merge<T>(T settings, object fields) where T : Attribute, new()
    {
        var json = JsonSerializer.SerializeToNode(fields, Protocol.Options)!.AsObject();
        foreach (var property in typeof(T).GetProperties().Where(it => !Equals(it.GetValue(settings), it.GetValue(new T()))))
        {
            var value = property.GetValue(settings);
            value = value is int or long ? Positive(Convert.ToInt64(value, null), property.Name) : value;
            json[JsonNamingPolicy.SnakeCaseLower.ConvertName(property.Name)] = JsonSerializer.SerializeToNode(value, Protocol.Options);
        }
        return json;
    }

    private long Positive(long value, string setting) =>
        value > 0 ? value : throw new ArgumentException($"{setting} in {Name} is {value}, but must be positive. No setting can be infinite.");
}
