using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace Callboard;

/// <summary>Validates a client's addresses and TLS settings.</summary>
internal static class Connections
{
    public static string[] Origins(ClientOptions options)
    {
        var servers = Settings.Split(options.Server) is [_, ..] given ? given : ["127.0.0.1:7070"];
        var tls = (options.CaFile ?? options.CertFile) is not null || servers.Any(it => it.StartsWith("https:", StringComparison.OrdinalIgnoreCase));
        var scheme = tls ? "https" : "http";
        return Array.ConvertAll(servers, server =>
        {
            if (!server.Contains(':') || !Uri.TryCreate(server.Contains("://") ? server : $"{scheme}://{server}", UriKind.Absolute, out var url)
                || url is not { UserInfo: "", PathAndQuery: "/" } || url.Scheme != scheme)
            {
                throw new ArgumentException($"Each address in CALLBOARD_SERVER must have the form host:port or {scheme}://host:port.");
            }
            if (!tls && !url.IsLoopback && !options.AllowPlaintextToken && (options.Token is not null || options.TokenProvider is not null))
            {
                throw new ArgumentException($"The token would be sent to {url.Authority} without TLS. Use https://, or set AllowPlaintextToken.");
            }
            return url.GetLeftPart(UriPartial.Authority);
        });
    }

    public static SocketsHttpHandler Handler(ClientOptions options) => new()
    {
        AllowAutoRedirect = false,
        UseCookies = false,
        UseProxy = false,
        EnableMultipleHttp2Connections = true,
        ConnectTimeout = TimeSpan.FromSeconds(5),
        // Pings distinguish a node that has stopped responding from a slow action.
        KeepAlivePingDelay = TimeSpan.FromSeconds(5),
        KeepAlivePingTimeout = TimeSpan.FromSeconds(5),
        RequestHeaderEncodingSelector = (_, _) => Encoding.UTF8,
        SslOptions = Tls(options),
    };

    private static SslClientAuthenticationOptions Tls(ClientOptions options)
    {
        var tls = new SslClientAuthenticationOptions();
        if (new[] { options.CaFile, options.CertFile, options.CertKeyFile }.Any(it => it?.Contains("-----BEGIN") == true))
        {
            throw new ArgumentException("CALLBOARD_CA, CALLBOARD_CERT and CALLBOARD_CERT_KEY take the path of a file, not its content.");
        }
        if (options.CaFile is not null)
        {
            tls.CertificateChainPolicy = new() { TrustMode = X509ChainTrustMode.CustomRootTrust, RevocationMode = X509RevocationMode.NoCheck };
            tls.CertificateChainPolicy.CustomTrustStore.AddRange(ReadCertificates(options.CaFile));
        }
        if (options.CertFile is not null)
        {
            var chain = ReadCertificates(options.CertFile);
            var certificate = X509Certificate2.CreateFromPemFile(options.CertFile, options.CertKeyFile);
            tls.ClientCertificateContext = SslStreamCertificateContext.Create(certificate, chain, offline: true);
        }
        return tls;
    }

    private static X509Certificate2Collection ReadCertificates(string file)
    {
        X509Certificate2Collection certificates = [];
        certificates.ImportFromPemFile(file);
        return certificates.Count > 0 ? certificates : throw new CryptographicException($"{file} contains no PEM certificate.");
    }
}
