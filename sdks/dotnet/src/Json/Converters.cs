using System.Numerics;
using System.Text;
using System.Text.Json.Serialization;
using static System.Globalization.CultureInfo;
using static System.Globalization.NumberStyles;

namespace Callboard;

/// <summary>Converts a value that is read from the text of a string, a number or a map's key.</summary>
internal abstract class ScalarConverter<T>(bool quoted, string expected) : JsonConverter<T> where T : struct
{
    /// <summary>Returns null if the type cannot hold the value.</summary>
    protected abstract T? Parse(string text);

    protected abstract string Format(T value);

    protected virtual bool IsQuoted(T value) => quoted;

    public override T Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
    {
        var text = reader.TokenType == JsonTokenType.Number ? Encoding.UTF8.GetString(reader.ValueSpan) : reader.GetString();
        try
        {
            return Parse(text ?? "") ?? throw new FormatException();
        }
        catch (Exception error) when (error is FormatException or OverflowException or ArgumentOutOfRangeException)
        {
            throw new JsonException($"Expected {expected}.");
        }
    }

    public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
        writer.WriteRawValue(IsQuoted(value) ? $"\"{Format(value)}\"" : Format(value));

    public override T ReadAsPropertyName(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        Read(ref reader, typeToConvert, options);

    public override void WriteAsPropertyName(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
        writer.WritePropertyName(Format(value));
}

internal sealed class DecimalConverter(bool quoted) : ScalarConverter<decimal>(quoted, "a number that a decimal can hold without rounding")
{
    protected override decimal? Parse(string text) =>
        decimal.TryParse(text, Float, InvariantCulture, out var value) && Digits(text) == Digits(Format(value)) ? value : null;

    protected override string Format(decimal value) => value.ToString(InvariantCulture);

    private static string Digits(string number) => string.Concat(number.Split('e', 'E')[0].Where(char.IsAsciiDigit)).Trim('0');
}

internal sealed class BigIntegerConverter(bool quoted) : ScalarConverter<BigInteger>(quoted, $"an integer of at most {DigitsMax} digits")
{
    private const int DigitsMax = 10_000;

    protected override BigInteger? Parse(string text) => text.Length <= DigitsMax ? BigInteger.Parse(text, InvariantCulture) : null;

    protected override string Format(BigInteger value) => value.ToString(InvariantCulture);
}

internal sealed class FloatConverter<T>(bool quoted, bool allowsNames) : ScalarConverter<T>(quoted, "a finite number")
    where T : struct, IFloatingPoint<T>
{
    protected override T? Parse(string text) => T.TryParse(text, Float, InvariantCulture, out var value)
        && (T.IsFinite(value) || (allowsNames && text is "NaN" or "Infinity" or "-Infinity")) ? value : null;

    protected override string Format(T value) => value.ToString("R", InvariantCulture);

    // An exception here would have no path. The round trip check rejects the string, and knows the path.
    protected override bool IsQuoted(T value) => base.IsQuoted(value) || !T.IsFinite(value);
}
