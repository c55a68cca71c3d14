namespace Callboard;

/// <summary>Offers an action or a workflow as a tool of the node's MCP endpoint. For a query, see <see cref="ActorQueryAttribute.Tool"/>.</summary>
[AttributeUsage(AttributeTargets.Method | AttributeTargets.Class)]
public sealed class ToolAttribute(string description) : Attribute
{
    /// <summary>The text from which a model learns when to use the tool.</summary>
    public string Description => description;

    /// <summary>The tool's name. The default is TYPE_ACTION, or the workflow's name.</summary>
    public string? Name { get; set; }

    /// <summary>The pattern of the actor's key or the run's id, such as "{subject}". The default is "{key}", which the model supplies.</summary>
    public string? Key { get; set; }

    internal object Describe() => new { Name, Description, Key };
}
