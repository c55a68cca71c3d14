using System.Reflection;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Stores the class and the fields of an application's exception, and creates an equal exception in a replay.</summary>
internal static class ErrorClasses
{
    private const int BytesMax = 16 << 10;
    private const int MessageLengthMax = 1024;
    private const BindingFlags OwnMembers = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    private static readonly ConditionalWeakTable<Exception, CallboardException> Wrappers = [];

    /// <summary>Returns the operation's error for an exception that is one, or is the inner exception of one.</summary>
    public static CallboardException? OperationError(Exception error) => Wrappers.TryGetValue(error, out var wrapper) ? wrapper : error as CallboardException;

    /// <summary>Returns null for the SDK's own classes. Omits the fields that JSON cannot hold, or that are too large.</summary>
    public static string? Describe(Exception error)
    {
        if (error.GetType().Assembly == typeof(ErrorClasses).Assembly)
        {
            return error.InnerException is { } inner && OperationError(inner) == error ? Describe(inner) : null;
        }
        var description = new Description(error.GetType().FullName, error.Message[..Math.Min(error.Message.Length, MessageLengthMax)], []);
        foreach (var field in Fields(error.GetType()))
        {
            try
            {
                description.Fields[field.Name] = JsonCodec.Write(field.GetValue(error), field.FieldType, field.Name);
            }
            catch (JsonException)
            {
                continue;
            }
            if (Protocol.Encode(description).Length > BytesMax)
            {
                description.Fields.Remove(field.Name);
            }
        }
        return JsonSerializer.Serialize(description, Protocol.Options);
    }

    /// <summary>Returns a subclass of ActorException itself. Any other exception becomes the inner exception of the plain error.</summary>
    public static CallboardException Restore(Failure failure, string? text)
    {
        var own = string.IsNullOrEmpty(text) ? null : TryCreate(failure, text);
        var error = failure.ToException(own);
        if (own is not null && own != error)
        {
            Wrappers.Add(own, error);
        }
        return error;
    }

    private static Exception? TryCreate(Failure failure, string text)
    {
        try
        {
            if (JsonSerializer.Deserialize<Description>(text, Protocol.Options) is not { DotnetClass: { } name } description
                || AppDomain.CurrentDomain.GetAssemblies().Select(it => it.GetType(name)).FirstOrDefault(typeof(Exception).IsAssignableFrom) is not { } type)
            {
                return null;
            }
            // Only the constructor of a base class runs, because the arguments of the others are unknown.
            var error = (Exception)RuntimeHelpers.GetUninitializedObject(type);
            _ = error is ActorException
                ? typeof(ActorException).GetConstructors().Single().Invoke(error, [failure.Reason, failure.Message, (ErrorCode)failure.Code])
                : typeof(Exception).GetConstructor([typeof(string)])!.Invoke(error, [description.Message]);
            foreach (var field in Fields(type).Where(it => description.Fields.ContainsKey(it.Name)))
            {
                field.SetValue(error, JsonCodec.Read(description.Fields[field.Name], field.FieldType, field.Name));
            }
            // Its inner exceptions are not stored, and its members fail without them.
            return error is AggregateException ? null : error;
        }
        catch (Exception error) when (error is JsonException or ArgumentException or MemberAccessException or IOException)
        {
            // Another SDK has written the text, or the class has changed.
            return null;
        }
    }

    private static IEnumerable<FieldInfo> Fields(Type type) =>
        type == typeof(Exception) || type == typeof(ActorException) ? [] : type.GetFields(OwnMembers).Concat(Fields(type.BaseType!));

    private sealed record Description(string? DotnetClass, string Message, Dictionary<string, JsonElement> Fields);
}
