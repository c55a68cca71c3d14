namespace Callboard;

/// <summary>Declares an index on fields of the state or on tags. Fields have their JSON names, which are in camel case.</summary>
[AttributeUsage(AttributeTargets.Class, AllowMultiple = true)]
public sealed class ActorIndexAttribute(string name, string fields) : Attribute
{
    /// <summary>The index's name within its type.</summary>
    public string Name => name;

    /// <summary>The indexed fields, such as "status, endsAt timestamp desc".</summary>
    public string Fields => fields;
}

/// <summary>Declares a query that callers run by name.</summary>
[AttributeUsage(AttributeTargets.Class, AllowMultiple = true)]
public sealed class ActorQueryAttribute(string name, string sql) : Attribute
{
    /// <summary>The query's name, which must differ from the names of the actions.</summary>
    public string Name => name;

    /// <summary>The query, such as "SELECT * WHERE status = :status".</summary>
    public string Sql => sql;

    /// <summary>The number of rows per page if the caller specifies none.</summary>
    public int PageSize { get; set; }

    /// <summary>Makes the query a tool of the node's MCP endpoint, with this description.</summary>
    public string? Tool { get; set; }

    /// <summary>The name of the <see cref="Tool"/>. The default is TYPE_QUERY.</summary>
    public string? ToolName { get; set; }

    internal object? DescribeTool() => (Tool ?? ToolName) is null ? null : new { Name = ToolName, Description = Tool };
}

/// <summary>The settings of each actor's log. By default, entries are kept until the actor is deleted.</summary>
[AttributeUsage(AttributeTargets.Class)]
public sealed class ActorLogAttribute : Attribute
{
    /// <summary>How many entries each actor keeps.</summary>
    public long MaxEntries { get; set; }

    /// <summary>How long entries are kept.</summary>
    public long MaxAgeMs { get; set; }

    /// <summary>Whether only actors, and principals with the viewer role, may read the log.</summary>
    public bool Internal { get; set; }
}

/// <summary>Delivers each committed <see cref="Change{TState}"/> of another type to an action, which becomes internal.</summary>
[AttributeUsage(AttributeTargets.Method, AllowMultiple = true)]
public sealed class ProjectionSourceAttribute(string type) : Attribute
{
    /// <summary>The name of the source type.</summary>
    public string Type => type;

    /// <summary>The JSON field that holds the key of the receiving actor. The default is the source actor's key.</summary>
    public string? Key { get; set; }

    /// <summary>The top-level JSON fields that a change includes. The default is all fields.</summary>
    public string[]? Fields { get; set; }

    /// <summary>If set, the action receives every successful turn of these actions, and nothing else.</summary>
    public string[]? SourceActions { get; set; }

    /// <summary>Whether the action receives the new state instead of a change. Deletions are then not sent.</summary>
    public bool StateOnly { get; set; }
}

/// <summary>The argument of a projection's action. If the state is a value type, use its nullable form.</summary>
/// <param name="Source">The actor that changed.</param>
/// <param name="Revision">The source's revision after the change.</param>
/// <param name="Action">The action that made the change, or $project for an actor that existed before the projection.</param>
/// <param name="Before">The earlier state, or null if the source is new to the receiving actor.</param>
/// <param name="After">The new state, or null if the source was deleted or now belongs to another key.</param>
public sealed record Change<TState>(ActorId Source, ulong Revision, string Action, TState? Before, TState? After);
