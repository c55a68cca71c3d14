namespace Callboard;

/// <summary>Reads settings, without the white space, quotes and byte-order marks that env files leave in them.</summary>
internal static class Settings
{
    public static string? FromEnvironment(string name) => Clean(Environment.GetEnvironmentVariable(name));

    public static string? Clean(string? text)
    {
        text = text?.TrimStart('\uFEFF').Trim();
        text = text is ['"', .., '"'] or ['\'', .., '\''] ? text[1..^1].Trim() : text;
        return string.IsNullOrEmpty(text) ? null : text;
    }

    public static string[] Split(string? text) =>
        Clean(text)?.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries) ?? [];
}
