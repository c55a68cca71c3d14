using System.Text.Json.Nodes;
using System.Text.RegularExpressions;

namespace Callboard;

/// <summary>Keeps the credentials in an exception's fields out of the journal.</summary>
internal static partial class Credentials
{
    private const string Redacted = "[redacted]";

    /// <summary>Replaces each text that looks like a credential, or is below a field whose name suggests one.</summary>
    public static JsonElement Redact(string field, JsonElement value) =>
        JsonSerializer.SerializeToElement(Redact(value, SecretName().IsMatch(field.TrimStart('<', '_').Split('>')[0])));

    private static JsonNode? Redact(JsonElement json, bool isSecret) => json.ValueKind switch
    {
        JsonValueKind.Object => new JsonObject(
            json.EnumerateObject().Select(it => KeyValuePair.Create(it.Name, Redact(it.Value, isSecret || SecretName().IsMatch(it.Name))))),
        JsonValueKind.Array => new JsonArray([.. json.EnumerateArray().Select(item => Redact(item, isSecret))]),
        JsonValueKind.String when isSecret || SecretText().IsMatch(json.GetString()!) => Redacted,
        _ => JsonValue.Create(json),
    };

    [GeneratedRegex("^(ur[li]|config|options)$|(header|cookie|auth|authorization|token|password|secret|credential|connection.?string"
        + "|(api|access|private|secret).?key|request.?(message|body|content|ur[li])?)s?$", RegexOptions.IgnoreCase)]
    private static partial Regex SecretName();

    [GeneratedRegex(@"://[^/\s]*@|^Bearer |(password|pwd|token|secret|api.?key)=", RegexOptions.IgnoreCase)]
    private static partial Regex SecretText();
}
