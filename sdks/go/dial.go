package callboard

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	grpcbackoff "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"callboard.invalid/callboard/internal/backoff"
)

const (
	receiveBytesMax = 64 << 20
	windowBytes     = 4 << 20
	connectTimeout  = 5 * time.Second
	tokenTimeout    = 10 * time.Second
	// Together, these detect an unresponsive node early enough to fail over within the default timeout.
	keepaliveInterval, keepaliveTimeout = 10 * time.Second, 5 * time.Second
)

// dialer opens connections to nodes and supplies the credentials.
type dialer struct {
	servers
	config    Config
	transport credentials.TransportCredentials
}

func newDialer(config Config) (*dialer, error) {
	config = config.withDefaults()
	if config.Timeout < 0 || config.DrainTimeout < 0 || config.TurnsMax < 0 {
		return nil, errors.New("the settings Timeout, DrainTimeout and TurnsMax must not be negative")
	}
	parsed, err := parseServers(config.Server, config.TLS != nil || config.CA+config.Cert+config.CertKey != "")
	if err != nil {
		return nil, err
	}
	d := &dialer{servers: parsed, config: config, transport: insecure.NewCredentials()}
	if d.secure {
		settings, err := loadTLS(config)
		if err != nil {
			return nil, err
		}
		reloading := &reloadingTLS{TransportCredentials: credentials.NewTLS(settings), config: config}
		reloading.latest.Store(settings)
		d.transport = reloading
	}
	if config.Token != "" && config.TokenFunc == nil {
		_, err = bearer(config.Token)
	}
	for _, address := range d.addresses {
		err = errors.Join(err, d.checkExposure(address))
	}
	return d, err
}

func (d *dialer) hasToken() bool { return d.config.Token != "" || d.config.TokenFunc != nil }

func (d *dialer) checkExposure(address string) error {
	if d.hasToken() && !d.mayReceiveToken(address) {
		return fmt.Errorf("the token would be sent to %s without TLS; use https://%[1]s, or http://%[1]s on a trusted network", address)
	}
	return nil
}

// dial returns a connection that connects on first use.
func (d *dialer) dial(address string) (*grpc.ClientConn, error) {
	if err := d.checkExposure(address); err != nil {
		return nil, err
	}
	// With passthrough, each attempt resolves the name again, so a node may restart with another IP address.
	return grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(d.transport),
		grpc.WithUserAgent("callboard-go/"+Version),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(receiveBytesMax)),
		grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithStaticConnWindowSize(windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           grpcbackoff.Config{BaseDelay: backoff.First, Multiplier: 2, Jitter: 0.2, MaxDelay: backoff.ReconnectMax},
			MinConnectTimeout: connectTimeout,
		}),
	)
}

// authorize adds the token to the metadata of an RPC.
func (d *dialer) authorize(ctx context.Context) (_ context.Context, err error) {
	if !d.hasToken() {
		return ctx, nil
	}
	token := d.config.Token
	if d.config.TokenFunc != nil {
		limited, cancel := context.WithTimeout(ctx, tokenTimeout)
		defer cancel()
		token, err = d.config.TokenFunc(limited)
	}
	if err == nil {
		token, err = bearer(token)
	}
	if err != nil {
		return nil, sdkError(codes.Unauthenticated, "UNAUTHENTICATED", "Config.TokenFunc failed: %w", err)
	}
	// A token that the application put into ctx for another service must not take precedence.
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers = headers.Copy()
	headers.Set("authorization", token)
	return metadata.NewOutgoingContext(ctx, headers), nil
}

// bearer returns the authorization header. Its error never contains the token.
func bearer(token string) (string, error) {
	token = strings.Trim(token, padding)
	if scheme, rest, _ := strings.Cut(token, " "); strings.EqualFold(scheme, "bearer") {
		token = strings.TrimSpace(rest)
	}
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", errors.New("the token is empty, or contains a line break or another character that a header cannot hold")
	}
	return "Bearer " + token, nil
}

// reloadingTLS reads the PEM files for each handshake, because certificates are renewed while a program runs.
type reloadingTLS struct {
	credentials.TransportCredentials
	config Config
	latest atomic.Pointer[tls.Config]
}

func (r *reloadingTLS) Clone() credentials.TransportCredentials { return r }

func (r *reloadingTLS) ClientHandshake(ctx context.Context, name string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if settings, err := loadTLS(r.config); err != nil {
		r.config.Logger.Warn("using the previously loaded certificates", "error", err)
	} else {
		r.latest.Store(settings)
	}
	return credentials.NewTLS(r.latest.Load()).ClientHandshake(ctx, name, conn)
}

func loadTLS(c Config) (*tls.Config, error) {
	if c.TLS != nil {
		return c.TLS, nil
	}
	if (c.Cert == "") != (c.CertKey == "") {
		return nil, errors.New("a client certificate needs both CALLBOARD_CERT and CALLBOARD_CERT_KEY; one file may contain both")
	}
	ca, errCA := readPEM("CALLBOARD_CA", c.CA)
	cert, errCert := readPEM("CALLBOARD_CERT", c.Cert)
	key, errKey := readPEM("CALLBOARD_CERT_KEY", c.CertKey)
	if err := errors.Join(errCA, errCert, errKey); err != nil {
		return nil, err
	}
	settings := new(tls.Config)
	if c.CA != "" {
		if settings.RootCAs = x509.NewCertPool(); !settings.RootCAs.AppendCertsFromPEM(ca) {
			return nil, fmt.Errorf("the CA file %q contains no PEM certificate", c.CA)
		}
	}
	if c.Cert != "" {
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("cannot use the certificate %q with the key %q: %w", c.Cert, c.CertKey, err)
		}
		settings.Certificates = []tls.Certificate{pair}
	}
	return settings, nil
}

func readPEM(setting, path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	if strings.Contains(path, "-----BEGIN") { // an error with this "path" would reveal a key
		return nil, fmt.Errorf("%s must be the path of a PEM file, not its content", setting)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", setting, err)
	}
	return bytes.ReplaceAll(data, []byte("\ufeff"), nil), nil
}
