using System.Reflection;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Stores the class, fields and causes of an application's exception, and creates an equal exception in a replay.</summary>
internal static class ErrorClasses
{
    /// <summary>The journal holds 16 KiB. The rest is for the names of lost fields, with up to 6 bytes for each character.</summary>
    private const int BytesMax = 15 << 10;
    private const int LostLengthMax = 160;
    private const int MessageLengthMax = 1024;

    /// <summary>How deeply inner exceptions can nest.</summary>
    private const int DepthMax = 5;
    private const BindingFlags OwnMembers = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>The message without the text that a class such as ArgumentException appends, and would append again.</summary>
    private static readonly FieldInfo? PlainMessage = typeof(Exception).GetField("_message", OwnMembers);
    private static readonly Type[] BaseClasses = [typeof(Exception), typeof(AggregateException), typeof(CallboardException)];
    private static readonly ConditionalWeakTable<Exception, CallboardException> Wrappers = [];

    /// <summary>Returns the operation's error for an exception that is one, or is the inner exception of one.</summary>
    public static CallboardException? OperationError(Exception error) => Wrappers.TryGetValue(error, out var wrapper) ? wrapper : error as CallboardException;

    /// <summary>Returns null for the SDK's own classes. Omits the parts that JSON cannot hold, or that are too large.</summary>
    public static string? Describe(Exception error)
    {
        if (error.GetType().Assembly == typeof(ErrorClasses).Assembly)
        {
            return error.InnerException is { } inner && OperationError(inner) == error ? Describe(inner) : null;
        }
        List<string> lost = [];
        var description = Describe(error, depth: 0, lost);
        return JsonSerializer.Serialize(description with { Lost = Truncate(string.Join(", ", lost.Distinct()), LostLengthMax) }, Protocol.Options);
    }

    /// <summary>Returns a subclass of ActorException itself. Any other exception becomes the inner exception of the plain error.</summary>
    public static CallboardException Restore(Failure failure, string? text, ErrorLosses losses)
    {
        var description = string.IsNullOrEmpty(text) ? null : Try(() => JsonSerializer.Deserialize<Description>(text, Protocol.Options));
        var own = description is null ? null : Try(() => Create(description, failure, losses));
        if (own is not null && description is { Lost: { Length: > 0 } lost })
        {
            losses.OnFields(lost);
        }
        var error = failure.ToException(own);
        if (own is not null && own != error)
        {
            Wrappers.Add(own, error);
        }
        return error;
    }

    private static Description Describe(Exception error, int depth, List<string> lost)
    {
        var message = PlainMessage?.GetValue(error) as string ?? error.Message;
        var description = new Description(error.GetType().FullName, Truncate(message, MessageLengthMax))
        {
            Assembly = error.GetType().Assembly.GetName().Name,
            HResult = error.HResult,
            Failure = depth > 0 && error is CallboardException ? Failure.Of(error) : null,
        };
        foreach (var field in Fields(error.GetType()))
        {
            if (field.GetValue(error) is { } value && !StoreField(description, field, value) && IsApplicationClass(field.DeclaringType!))
            {
                lost.Add($"{error.GetType().Name}.{NameOf(field.Name)}");
            }
        }
        foreach (var key in error.Data.Keys.OfType<string>())
        {
            if (error.Data[key] is { } value && !StoreData(description, key, value))
            {
                lost.Add($"{error.GetType().Name}.Data");
            }
        }
        var causes = (error as AggregateException)?.InnerExceptions.ToArray() ?? (error.InnerException is { } inner ? [inner] : []);
        foreach (var cause in depth < DepthMax ? causes : [])
        {
            description.Causes.Add(Describe(cause, depth + 1, lost));
            if (!description.Fits())
            {
                description.Causes.RemoveAt(description.Causes.Count - 1);
                break;
            }
        }
        return description;
    }

    /// <summary>Returns whether the value is stored unchanged. A field of the type <c>object</c> is read as a JsonElement.</summary>
    private static bool StoreField(Description description, FieldInfo field, object value) =>
        Encode(NameOf(field.Name), value, field.FieldType) is { } json && description.AddIfItFits(description.Fields, field.Name, json)
        && IsExact(json, value, field.FieldType) && (field.FieldType != typeof(object) || value is JsonElement);

    private static bool StoreData(Description description, string key, object value) =>
        value.GetType() is { Namespace: nameof(System) } type && Encode(key, value, type) is { } json
        && description.AddIfItFits(description.Data, key, new(type.ToString(), json)) && IsExact(json, value, type);

    /// <summary>The rules for state also notice the loss of a comparer, as in a dictionary of headers that ignores case.</summary>
    private static bool IsExact(JsonElement json, object value, Type type) =>
        Try(() => JsonElement.DeepEquals(json, JsonCodec.Write(value, type, "field", isState: true)));

    private static Exception? Create(Description description, Failure? failure, ErrorLosses losses)
    {
        var type = Try(() => FindClass(description));
        if (type is null && description.DotnetClass is { } missing)
        {
            losses.OnMissingClass(missing, description.Assembly);
        }
        if (type is null || type == typeof(CallboardException))
        {
            return null;
        }
        if (RenamedField(description, type) is { } renamed)
        {
            losses.OnRenamedField($"{type.Name}.{renamed}");
        }
        var causes = description.Causes.Select(cause => CreateCause(cause, losses)).OfType<Exception>().ToArray();
        // Only the constructor of a base class runs, because the arguments of the others are unknown.
        var error = (Exception)RuntimeHelpers.GetUninitializedObject(type);
        _ = error switch
        {
            ActorException => typeof(ActorException).GetConstructors().Single().Invoke(error, [failure!.Reason, failure.Message, (ErrorCode)failure.Code]),
            AggregateException => typeof(AggregateException).GetConstructor([typeof(string), typeof(Exception[])])!.Invoke(error, [description.Message, causes]),
            _ => typeof(Exception).GetConstructor([typeof(string), typeof(Exception)])!.Invoke(error, [description.Message, causes.FirstOrDefault()]),
        };
        error.HResult = description.HResult;
        foreach (var field in Fields(type).Where(it => description.Fields.ContainsKey(it.Name)))
        {
            try
            {
                field.SetValue(error, JsonCodec.Read(description.Fields[field.Name], field.FieldType, field.Name));
            }
            catch (JsonException)
            {
                // A deploy has changed the field's type.
                losses.OnFields($"{type.Name}.{NameOf(field.Name)}");
            }
        }
        foreach (var (key, entry) in description.Data)
        {
            error.Data[key] = JsonCodec.Read(entry.Value, typeof(object).Assembly.GetType(entry.Class) ?? typeof(object), key);
        }
        return error;
    }

    /// <summary>A field that was only added or only removed is a compatible change.</summary>
    private static string? RenamedField(Description description, Type type)
    {
        var current = Fields(type).ToList();
        var lacksField = current.Exists(it => IsApplicationClass(it.DeclaringType!) && !description.Fields.ContainsKey(it.Name));
        return lacksField ? description.Fields.Keys.Except(current.Select(it => it.Name)).Select(NameOf).FirstOrDefault() : null;
    }

    /// <summary>Assemblies load on first use, so a process that has not run the step may have to load the exception's assembly.</summary>
    private static Type? FindClass(Description description)
    {
        Type? In(Assembly assembly) => assembly.GetType(description.DotnetClass!) is { } type && type.IsAssignableTo(typeof(Exception)) ? type : null;
        return description.DotnetClass is null
            ? null
            : AppDomain.CurrentDomain.GetAssemblies().Select(In).FirstOrDefault(type => type is not null)
                ?? In(Assembly.Load(new AssemblyName { Name = description.Assembly }));
    }

    private static Exception? CreateCause(Description description, ErrorLosses losses)
    {
        var own = Try(() => Create(description, description.Failure, losses));
        return description.Failure?.ToException(own) ?? own;
    }

    /// <summary>Returns null if JSON cannot hold a value, another SDK has written the description, or the class has changed.</summary>
    private static T? Try<T>(Func<T?> convert)
    {
        try
        {
            return convert();
        }
        catch (Exception error) when (error is JsonException or SystemException)
        {
            return default;
        }
    }

    private static JsonElement? Encode(string name, object? value, Type type) => Try<JsonElement?>(() =>
    {
        var json = Credentials.Redact(name, JsonCodec.Write(value, type, name));
        // A redacted text may not be valid for its type.
        JsonCodec.Read(json, type, name);
        return json;
    });

    private static IEnumerable<FieldInfo> Fields(Type type) => BaseClasses.Contains(type) ? [] : type.GetFields(OwnMembers).Concat(Fields(type.BaseType!));

    /// <summary>Returns the name of the property or the parameter for a field that the compiler has generated.</summary>
    private static string NameOf(string field) => field.TrimStart('<').Split('>')[0];

    private static bool IsApplicationClass(Type type) => type.Namespace?.Split('.')[0] is not ("System" or "Microsoft");

    private static string Truncate(string text, int lengthMax) => text[..Math.Min(text.Length, lengthMax)];

    private sealed record DataEntry(string Class, JsonElement Value);

    private sealed record Description(string? DotnetClass, string Message)
    {
        public string? Assembly { get; init; }
        public string? Lost { get; init; }
        public int HResult { get; init; }
        public Failure? Failure { get; init; }
        public Dictionary<string, JsonElement> Fields { get; init; } = [];
        public Dictionary<string, DataEntry> Data { get; init; } = [];
        public List<Description> Causes { get; init; } = [];

        public bool Fits() => Protocol.Encode(this).Length <= BytesMax;

        public bool AddIfItFits<T>(Dictionary<string, T> entries, string name, T value)
        {
            entries[name] = value;
            if (!Fits())
            {
                entries.Remove(name);
            }
            return entries.ContainsKey(name);
        }
    }
}
