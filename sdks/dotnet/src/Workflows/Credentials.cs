using System.Text.Json.Nodes;
using System.Text.RegularExpressions;

namespace Callboard;

/// <summary>Keeps the credentials in an exception's fields out of the journal.</summary>
internal static partial class Credentials
{
    private const string Redacted = "[redacted]";

    /// <summary>A key needs a qualifier, because most keys are identifiers, such as an idempotency key.</summary>
    private const string Names = "(token|jwt|secret|password|passwd|passphrase|pwd|credential|auth|authorization|cookie|signature|connection[-_]?string"
        + "|(api|access|account|encryption|functions|private|secret|signing|subscription)[-_]?key)";

    private const string UrlUser = @"(?<=://)[^/?#\s""]+(?=@)";
    private const string Parameter = $@"(?<=({Names}|[?&](key|sig))=)(""[^""]*""|'[^']*'|[^\s&;""]+)";
    private const string JsonField = $@"(?<={Names}"" ?: ?"")(\\.|[^""\\])+";
    private const string HeaderLine = $@"(?<=^[\w-]*{Names}: )[^\r\n]+";
    private const string BearerToken = @"(?<=^Bearer )\S+$";
    private const RegexOptions Matching = RegexOptions.IgnoreCase | RegexOptions.Multiline | RegexOptions.ExplicitCapture;

    /// <summary>Replaces the texts under a credential's name, and the credentials inside other texts, such as URLs.</summary>
    public static JsonElement Redact(string name, JsonElement value) => JsonSerializer.SerializeToElement(Redact(value, SecretName().IsMatch(name)));

    private static JsonNode? Redact(JsonElement json, bool isSecret) => json.ValueKind switch
    {
        JsonValueKind.Object => new JsonObject(
            json.EnumerateObject().Select(it => KeyValuePair.Create(it.Name, Redact(it.Value, isSecret || SecretName().IsMatch(NameOf(it, json)))))),
        JsonValueKind.Array => new JsonArray([.. json.EnumerateArray().Select(item => Redact(item, isSecret))]),
        JsonValueKind.String when json.GetString() is { Length: > 0 } text => isSecret ? Redacted : SecretText().Replace(text, Redacted),
        _ => JsonValue.Create(json),
    };

    /// <summary>In a list of pairs, such as headers, another field of the pair has the value's name.</summary>
    private static string NameOf(JsonProperty field, JsonElement parent) =>
        field.Name is "value" or "values" or "item2"
        && (parent.TryGetProperty("key", out var name) || parent.TryGetProperty("name", out name) || parent.TryGetProperty("item1", out name))
            ? name.ToString()
            : field.Name;

    [GeneratedRegex($"{Names}([-_]?(header|confirmation))?s?$", Matching)]
    private static partial Regex SecretName();

    [GeneratedRegex($"{UrlUser}|{Parameter}|{JsonField}|{HeaderLine}|{BearerToken}", Matching)]
    private static partial Regex SecretText();
}
