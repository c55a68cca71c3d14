using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text;

namespace Callboard;

/// <summary>Verifies Standard Webhooks signatures.</summary>
internal sealed class Signatures(string[] secrets)
{
    private const int ClockSkewSecondsMax = 300;
    private const int KeyBytesMin = 16;
    private const string Base64Prefix = "whsec_";

    private readonly byte[][] _keys = Array.ConvertAll(secrets, KeyOf);

    /// <summary>Returns why a request is rejected, or null if it is authentic.</summary>
    public string? FindProblem(Func<string, string?> header, ReadOnlySpan<byte> body)
    {
        var timestamp = header("webhook-timestamp");
        var offered = (header("webhook-signature") ?? "").Split(' ');
        foreach (var key in _keys)
        {
            using var hmac = IncrementalHash.CreateHMAC(HashAlgorithmName.SHA256, key);
            hmac.AppendData(Encoding.UTF8.GetBytes($"{header("webhook-id")}.{timestamp}."));
            hmac.AppendData(body);
            var expected = Encoding.UTF8.GetBytes("v1," + Convert.ToBase64String(hmac.GetHashAndReset()));
            if (offered.Any(signature => CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(signature), expected)))
            {
                return uint.TryParse(timestamp, out var sent) && Math.Abs(DateTimeOffset.UtcNow.ToUnixTimeSeconds() - sent) <= ClockSkewSecondsMax
                    ? null
                    : $"The request's timestamp is more than {ClockSkewSecondsMax} s off. Synchronize the clocks.";
            }
        }
        return "The signature is missing or wrong. Set the same CALLBOARD_ENDPOINT_SECRET for the proxy and the endpoint.";
    }

    private static byte[] KeyOf(string secret)
    {
        var key = Encoding.UTF8.GetBytes(secret);
        if (secret.StartsWith(Base64Prefix, StringComparison.Ordinal))
        {
            var encoded = secret[Base64Prefix.Length..];
            key = Base64.IsValid(encoded) ? Convert.FromBase64String(encoded) : [];
        }
        return key.Length >= KeyBytesMin
            ? key
            : throw new ArgumentException($"CALLBOARD_ENDPOINT_SECRET needs at least {KeyBytesMin} bytes, as text or as {Base64Prefix} and base64.");
    }
}
