package callboard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	defaultServer       = "127.0.0.1:7070"
	defaultTimeout      = 30 * time.Second
	defaultDrainSeconds = 25
	defaultTurnsMax     = 256
	concurrencyMax      = 65_536  // the most credits that a node accepts
	drainSecondsMax     = 604_800 // one week
)

// Config holds the settings of a [Client] or [Host]. The zero value reads them from the environment.
type Config struct {
	// Server lists nodes, separated by commas, as host:port or https://host:port.
	// The default is CALLBOARD_SERVER, or else 127.0.0.1:7070.
	Server string
	// System is the namespace of the actors. The default is "default".
	System string
	// Token is an API key or a JSON Web Token. The default is CALLBOARD_TOKEN.
	Token string
	// TokenFunc replaces Token. It is called for each RPC, possibly concurrently, and should cache its result.
	TokenFunc func(context.Context) (string, error)
	// CA, Cert and CertKey are the paths of PEM files, which are read again for each connection.
	// The defaults are CALLBOARD_CA, CALLBOARD_CERT and CALLBOARD_CERT_KEY.
	CA, Cert, CertKey string
	// TLS replaces CA, Cert and CertKey.
	TLS *tls.Config
	// IgnoreEnv disables all CALLBOARD_* variables.
	IgnoreEnv bool
	// Logger receives the SDK's log. The default is [slog.Default].
	Logger *slog.Logger

	// Timeout limits a client's calls whose context has no deadline. The default is 30 seconds.
	Timeout time.Duration
	// Unary makes a client send each call as its own RPC, instead of batching calls on one stream.
	Unary bool
	// DisableRouting makes a client connect only to Server, instead of sending calls to the nodes that own the actors.
	// CALLBOARD_ROUTING=off has the same effect.
	DisableRouting bool

	// Sidecar makes a host connect only to Server, instead of to every node of the cluster.
	Sidecar bool
	// TurnsMax limits a host's turns in flight. Each node may always send one turn.
	// The default is CALLBOARD_HOST_CONCURRENCY, or else 256.
	TurnsMax int
	// DrainTimeout limits how long a host waits for its turns when it stops.
	// The default is CALLBOARD_HOST_DRAIN_SECONDS, or else 25 seconds.
	DrainTimeout time.Duration
	// HostVersion is the version of a host's code, for rollouts. The default is CALLBOARD_HOST_VERSION.
	HostVersion string
	// Labels describe a host to operators.
	// "name" and "callboard.types" default to CALLBOARD_HOST_NAME and CALLBOARD_HOST_TYPES.
	Labels map[string]string
}

func (c Config) withDefaults() Config {
	for name, field := range map[string]*string{
		"CALLBOARD_SERVER": &c.Server, "CALLBOARD_TOKEN": &c.Token, "CALLBOARD_HOST_VERSION": &c.HostVersion,
		"CALLBOARD_CA": &c.CA, "CALLBOARD_CERT": &c.Cert, "CALLBOARD_CERT_KEY": &c.CertKey,
	} {
		*field = cmp.Or(*field, c.variable(name))
	}
	c.Server = cmp.Or(strings.Trim(c.Server, padding+","), defaultServer)
	c.System = cmp.Or(c.System, "default")
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.Timeout = cmp.Or(c.Timeout, defaultTimeout)
	return c
}

// withHostDefaults is separate from withDefaults, so that a host's invalid variable does not affect clients.
func (c Config) withHostDefaults() (_ Config, err error) {
	c.Labels = maps.Clone(c.Labels)
	for label, name := range map[string]string{"name": "CALLBOARD_HOST_NAME", "callboard.types": "CALLBOARD_HOST_TYPES"} {
		if _, set := c.Labels[label]; !set && c.variable(name) != "" {
			put(&c.Labels, label, c.variable(name))
		}
	}
	if c.DrainTimeout == 0 {
		seconds, err := c.wholeNumber("CALLBOARD_HOST_DRAIN_SECONDS", 0, drainSecondsMax, defaultDrainSeconds)
		if err != nil {
			return c, err
		}
		c.DrainTimeout = time.Duration(seconds) * time.Second
	}
	if c.TurnsMax == 0 {
		c.TurnsMax, err = c.wholeNumber("CALLBOARD_HOST_CONCURRENCY", 1, concurrencyMax, defaultTurnsMax)
	}
	return c, err
}

// routing reports whether a client routes its calls.
func (c Config) routing() (bool, error) {
	if c.DisableRouting {
		return false, nil
	}
	text := c.variable("CALLBOARD_ROUTING")
	switch strings.ToLower(text) {
	case "", "on", "true", "1", "yes":
		return true, nil
	case "off", "false", "0", "no":
		return false, nil
	}
	return false, fmt.Errorf("CALLBOARD_ROUTING must be on or off, not %q", text)
}

func (c Config) variable(name string) string {
	if c.IgnoreEnv {
		return ""
	}
	return unquote(os.Getenv(name))
}

func (c Config) wholeNumber(name string, least, most, fallback int) (int, error) {
	text := c.variable(name)
	if text == "" {
		return fallback, nil
	}
	number, err := strconv.Atoi(text)
	if err != nil || number < least || number > most {
		return 0, fmt.Errorf("%s must be a whole number from %d to %d, not %q", name, least, most, text)
	}
	return number, nil
}

const padding = " \t\r\n\u00a0\ufeff"

// unquote removes what env files leave in values: white space, a byte-order mark and one pair of quotes.
func unquote(value string) string {
	value = strings.Trim(value, padding)
	for _, quote := range []string{`"`, `'`} {
		if strings.Count(value, quote) == 2 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
			return strings.Trim(value[1:len(value)-1], padding)
		}
	}
	return value
}

// servers is the parsed form of Config.Server.
type servers struct {
	addresses []string
	secure    bool
	plaintext []string // the addresses written with http://, which permits a token without TLS
}

func parseServers(list string, tlsConfigured bool) (s servers, err error) {
	for _, text := range strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(padding+",", r) }) {
		scheme, address, err := parseServer(text)
		if err != nil {
			return s, err
		}
		secure := scheme == "https" || scheme == "" && tlsConfigured
		if len(s.addresses) > 0 && secure != s.secure {
			return s, errors.New("the server addresses mix TLS and plain text; start all with https:// or all with http://")
		}
		s.secure = secure
		if scheme == "http" {
			s.plaintext = append(s.plaintext, address)
		}
		if !slices.Contains(s.addresses, address) {
			s.addresses = append(s.addresses, address)
		}
	}
	return s, nil
}

func parseServer(text string) (scheme, address string, err error) {
	if !strings.Contains(text, "://") {
		text = "//" + text
	}
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Hostname() == "" || u.User != nil || u.Path+u.RawQuery+u.Fragment != "" ||
		!slices.Contains([]string{"", "http", "https"}, u.Scheme) {
		// The text is omitted, because it may contain a password.
		return "", "", errors.New("a server address (CALLBOARD_SERVER) must have the form host:port or https://host:port")
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", "", fmt.Errorf("the server address %q has no valid port; a node's default port is 7070", u.Host)
	}
	return u.Scheme, net.JoinHostPort(u.Hostname(), port), nil
}

// mayReceiveToken reports whether a token stays off the network, is encrypted, or is exposed by the user's choice.
func (s servers) mayReceiveToken(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	advertised := !slices.Contains(s.addresses, address)
	return s.secure || strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback() ||
		slices.Contains(s.plaintext, address) || advertised && len(s.plaintext) > 0
}
