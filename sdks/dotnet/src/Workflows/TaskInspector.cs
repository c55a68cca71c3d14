using System.Reflection;
using System.Runtime.ExceptionServices;

namespace Callboard;

/// <summary>Reads the state of tasks that no public member shows. If the runtime lacks a member, its warnings become less exact.</summary>
internal static class TaskInspector
{
    private const BindingFlags Hidden = BindingFlags.Instance | BindingFlags.NonPublic;

    private static readonly FieldInfo? Continuations = typeof(Task).GetField("m_continuationObject", Hidden);

    // The runtime clears this flag, which it keeps for debuggers, when the task's result is read.
    private static readonly MethodInfo? SetUnreadFlag = typeof(Task).GetMethod("SetNotificationForWaitCompletion", Hidden, [typeof(bool)]);
    private static readonly PropertyInfo? UnreadFlag = typeof(Task).GetProperty("IsWaitNotificationEnabled", Hidden);

    public static bool SeesContinuations => Continuations is not null;

    /// <summary>Whether a pending task has lost a Task.WhenAny, which leaves an empty list of continuations, and is not awaited again.</summary>
    public static bool HasLost(Task task) => Continuations?.GetValue(task) is List<object?> list && list.TrueForAll(it => it is null);

    /// <summary>Returns the task of the async method that a continuation resumes, or of a combinator such as Task.WhenAll.</summary>
    public static Task? OwnerOf(object? continuation) => continuation switch
    {
        Action action => action.Target as Task,
        _ when IsChannelWait(continuation) => OwnerOf(Field(continuation, "_continuationState")),
        _ => continuation as Task,
    };

    public static bool IsChannelWait(object? continuation) => continuation?.GetType().Namespace == "System.Threading.Channels";

    /// <summary>Returns the tasks that wait directly for a pending task.</summary>
    public static Task[] Waiters(Task task)
    {
        var continuations = Continuations?.GetValue(task);
        var all = continuations is List<object?> list ? list.ToArray() : [continuations];
        return [.. all.Select(it => OwnerOf(it) ?? OwnerOf(Field(it, "m_action") ?? Field(it, "m_task"))).OfType<Task>()];
    }

    /// <summary>Returns the task and all tasks that wait for it, directly or not.</summary>
    public static HashSet<Task> Dependents(Task task)
    {
        HashSet<Task> found = [];
        for (Stack<Task> open = new([task]); open.TryPop(out var next);)
        {
            if (found.Add(next))
            {
                Array.ForEach(Waiters(next), open.Push);
            }
        }
        return found;
    }

    /// <summary>Prepares a pending task for <see cref="WasRead"/>.</summary>
    public static void TrackReads(Task task) => SetUnreadFlag?.Invoke(task, [true]);

    public static bool WasRead(Task task) => SetUnreadFlag is not null && UnreadFlag?.GetValue(task) is false;

    /// <summary>The task of an async method without a result has an internal result type.</summary>
    public static bool HasResult(Task task) =>
        task.IsCompletedSuccessfully && task.GetType().GetProperty("Result")?.PropertyType is { Name: not "VoidTaskResult" };

    public static bool HasUnreadException(Task task) => task.IsFaulted && Field(ExceptionHolder(task), "m_isHandled") is false;

    /// <summary>Returns the task's exceptions. Unlike Task.Exception, it does not mark them as read.</summary>
    public static IEnumerable<Exception> PeekExceptions(Task task)
    {
        var all = task.IsFaulted && Field(ExceptionHolder(task), "m_faultExceptions") is List<ExceptionDispatchInfo> faults
            ? new AggregateException(faults.Select(it => it.SourceException))
            : task.Exception;
        return all?.Flatten().InnerExceptions ?? [];
    }

    private static object? ExceptionHolder(Task task) => Field(Field(task, "m_contingentProperties"), "m_exceptionsHolder");

    private static object? Field(object? owner, string name) => owner?.GetType().GetField(name, Hidden)?.GetValue(owner);
}
