using System.Numerics;
using System.Text;
using System.Text.Json.Serialization;
using System.Xml;
using static System.Globalization.CultureInfo;
using static System.Globalization.NumberStyles;

namespace Callboard;

/// <summary>Converts a value that is read from the text of a string, a number or a map's key.</summary>
internal abstract class ScalarConverter<T>(bool quoted, string expected) : JsonConverter<T> where T : struct
{
    /// <summary>Returns null if the type cannot hold the value.</summary>
    protected abstract T? Parse(string text);

    protected abstract string Format(T value);

    public override T Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
    {
        var text = reader.TokenType == JsonTokenType.Number ? Encoding.UTF8.GetString(reader.ValueSpan) : reader.GetString();
        try
        {
            return Parse(text ?? "") ?? throw new FormatException();
        }
        catch (Exception error) when (error is FormatException or OverflowException)
        {
            throw new JsonException($"Expected {expected}.");
        }
    }

    public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
        writer.WriteRawValue(quoted ? $"\"{Format(value)}\"" : Format(value));

    public override T ReadAsPropertyName(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        Read(ref reader, typeToConvert, options);

    public override void WriteAsPropertyName(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
        writer.WritePropertyName(Format(value));

    /// <summary>Returns true if the seconds have no digits beyond the seven that a tick resolves.</summary>
    protected static bool FitsTicks(string text) =>
        text.SkipWhile(it => it != '.').Skip(1).TakeWhile(char.IsAsciiDigit).Skip(7).All(it => it == '0');
}

internal sealed class DecimalConverter() : ScalarConverter<decimal>(false, "a number that a decimal can hold without rounding")
{
    protected override decimal? Parse(string text) =>
        decimal.TryParse(text, Float, InvariantCulture, out var value) && Digits(text) == Digits(Format(value)) ? value : null;

    protected override string Format(decimal value) => value.ToString(InvariantCulture);

    private static string Digits(string number) => string.Concat(number.Split('e', 'E')[0].Where(char.IsAsciiDigit)).Trim('0');
}

internal sealed class BigIntegerConverter() : ScalarConverter<BigInteger>(false, $"an integer of at most {DigitsMax} digits")
{
    private const int DigitsMax = 10_000;

    protected override BigInteger? Parse(string text) => text.Length <= DigitsMax ? BigInteger.Parse(text, InvariantCulture) : null;

    protected override string Format(BigInteger value) => value.ToString(InvariantCulture);
}

internal sealed class FloatConverter<T>() : ScalarConverter<T>(false, "a finite number") where T : struct, IFloatingPoint<T>
{
    protected override T? Parse(string text) => T.TryParse(text, Float, InvariantCulture, out var value) && T.IsFinite(value) ? value : null;

    // An exception here would have no path. The round trip check rejects the string, and knows the path.
    protected override string Format(T value) =>
        T.IsFinite(value) ? value.ToString("R", InvariantCulture) : $"\"{value.ToString(null, InvariantCulture)}\"";
}

internal sealed class DurationConverter()
    : ScalarConverter<TimeSpan>(true, "a duration such as PT1H30M, without years or months, in steps of 100 ns")
{
    protected override TimeSpan? Parse(string text) =>
        FitsTicks(text) && !text.Split('T')[0].ContainsAny('Y', 'M') ? XmlConvert.ToTimeSpan(text) : null;

    protected override string Format(TimeSpan value) => XmlConvert.ToString(value);
}

internal sealed class TimestampConverter()
    : ScalarConverter<DateTimeOffset>(true, "a timestamp with an offset, such as 2026-12-18T09:30:00Z, in steps of 100 ns")
{
    protected override DateTimeOffset? Parse(string text) =>
        FitsTicks(text) && text is [_, _, _, _, '-', ..] and ([.., 'Z'] or [.., '+' or '-', _, _, ':', _, _])
            ? DateTimeOffset.Parse(text, InvariantCulture)
            : null;

    protected override string Format(DateTimeOffset value) => XmlConvert.ToString(value);
}
