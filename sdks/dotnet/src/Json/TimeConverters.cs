using System.Text.RegularExpressions;
using System.Xml;
using static System.Globalization.CultureInfo;

namespace Callboard;

/// <summary>Reads the ISO 8601 durations of all SDKs, which may have weeks, and a sign on the whole or on each unit.</summary>
internal sealed partial class DurationConverter()
    : ScalarConverter<TimeSpan>(true, "a duration such as PT1H30M, without years or months, in steps of 100 ns")
{
    private static readonly long[] UnitTicks =
        [7 * TimeSpan.TicksPerDay, TimeSpan.TicksPerDay, TimeSpan.TicksPerHour, TimeSpan.TicksPerMinute, TimeSpan.TicksPerSecond];

    protected override TimeSpan? Parse(string text)
    {
        if (Syntax().Match(text.Trim()) is not { Success: true } match)
        {
            return null;
        }
        var ticks = UnitTicks.Select((unit, index) => match.Groups[index + 1] is { Success: true } count
            ? unit * decimal.Parse(count.Value.Replace(',', '.'), InvariantCulture)
            : 0).Sum();
        return new TimeSpan((long)(match.Value[0] == '-' ? -ticks : ticks));
    }

    protected override string Format(TimeSpan value) => XmlConvert.ToString(value);

    [GeneratedRegex(@"^[-+]?P(?=.)(?:0+Y)?(?:0+M)?(?:([-+]?\d+)W)?(?:([-+]?\d+)D)?"
        + @"(?:T(?=.)(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d*(?:[.,]\d{0,7}0*)?)S)?)?$", RegexOptions.ECMAScript)]
    private static partial Regex Syntax();
}

/// <summary>Reads the timestamps of all SDKs, and truncates them to ticks.</summary>
internal sealed class TimestampConverter() : ScalarConverter<DateTimeOffset>(true, "a timestamp with an offset, such as 2026-12-18T09:30:00Z")
{
    private const int TickDigits = 7;

    /// <summary>Removes the fractional digits that a tick cannot resolve. The parser would round them.</summary>
    public static string Truncate(string text)
    {
        var start = text.IndexOf('.') + 1;
        var digits = start == 0 ? 0 : text.Skip(start).TakeWhile(char.IsAsciiDigit).Count();
        return digits > TickDigits ? text.Remove(start + TickDigits, digits - TickDigits) : text;
    }

    protected override DateTimeOffset? Parse(string text)
    {
        // Java may append the name of the time zone, as in +01:00[Europe/Berlin].
        text = Truncate(text.EndsWith(']') ? text.Split('[')[0] : text).ToUpperInvariant();
        return text is [_, _, _, _, '-', ..] and ([.., 'Z'] or [.., '+' or '-', _, _, ':', _, _]) ? DateTimeOffset.Parse(text, InvariantCulture) : null;
    }

    protected override string Format(DateTimeOffset value) => XmlConvert.ToString(value);
}
