package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// URL is a parsed URL from a flag such as --listen-client-urls. The syntax is the same as in etcd.
type URL struct {
	// Address is host:port, or listen.UnixPrefix followed by a path.
	Address string
	// TLS is set for the schemes https and unixs.
	TLS bool
}

// String returns the URL in the syntax of a flag.
func (u URL) String() string {
	path, isUnix := strings.CutPrefix(u.Address, listen.UnixPrefix)
	switch {
	case isUnix && u.TLS:
		return "unixs://" + path
	case isUnix:
		return u.Address
	case u.TLS:
		return "https://" + u.Address
	}
	return "http://" + u.Address
}

// CanonicalURL returns a URL without surrounding spaces, and with its scheme in lower case. etcd does the same.
func CanonicalURL(text string) string {
	text = strings.TrimSpace(text)
	scheme, rest, hasScheme := strings.Cut(text, ":")
	if !hasScheme {
		return text
	}
	return strings.ToLower(scheme) + ":" + rest
}

// ParseURL parses http://host:port or https://host:port. The host may be empty. The error shows the expected form.
func ParseURL(text string) (URL, error) {
	invalid := fmt.Errorf("write %q as http://host:port, or as https://host:port with TLS", text)

	text = CanonicalURL(text)
	u, err := url.Parse(text)
	if err != nil {
		return URL{}, invalid
	}
	parsed := URL{Address: u.Host, TLS: u.Scheme == "https"}

	// Reject any other scheme, and any path, query or user, because they would be silently dropped.
	isComplete := text == parsed.String() || text == parsed.String()+"/"
	_, port, splitErr := net.SplitHostPort(u.Host)
	_, portErr := strconv.ParseUint(port, 10, 16)
	if !isComplete || splitErr != nil || portErr != nil {
		return URL{}, invalid
	}
	return parsed, nil
}

// parseSocketURL is like ParseURL, but also accepts unix:// and unixs://. As in etcd, the host and the path together
// form the file name: unix:///run/etcd.sock is an absolute path, and unix://localhost:2379 is a file in the working
// directory.
func parseSocketURL(text string) (URL, error) {
	scheme, _, _ := strings.Cut(CanonicalURL(text), ":")
	if scheme != "unix" && scheme != "unixs" {
		return ParseURL(text)
	}

	u, err := url.Parse(text)
	if err != nil || u.Host+u.Path == "" || u.User != nil || strings.ContainsAny(text, "?#") {
		return URL{}, fmt.Errorf("write %q as unix:///path/to/socket, or as unixs:///path/to/socket with TLS", text)
	}
	return URL{Address: listen.UnixPrefix + u.Host + u.Path, TLS: scheme == "unixs"}, nil
}

// ParseURLs parses a comma-separated list of URLs, and drops duplicates. It returns an error if a URL is invalid or the
// list is empty.
func ParseURLs(text string) ([]URL, error) { return parseList(text, ParseURL) }

// ParseListenURLs is like ParseURLs, but also accepts Unix sockets.
func ParseListenURLs(text string) ([]URL, error) { return parseList(text, parseSocketURL) }

func parseList(text string, parse func(string) (URL, error)) (all []URL, _ error) {
	for _, part := range SplitList(text) {
		u, err := parse(part)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, u) {
			all = append(all, u)
		}
	}

	if len(all) == 0 {
		return nil, errors.New("specify a URL, such as http://host:port")
	}
	return all, nil
}

// SetListenURLs sets the listen addresses of a port. If urls is empty, the port keeps its default. Set the TLS fields
// and Insecure first: if a URL's scheme contradicts them, the error explains how to resolve that.
func (c *Config) SetListenURLs(port certs.Port, urls []URL) error {
	if len(urls) == 0 {
		return nil
	}

	var addresses []string
	for _, u := range urls {
		if listen.IsUnix(u.Address) && port != certs.Client {
			return fmt.Errorf("%s has %v, but only --listen-client-urls supports Unix sockets: use a host and a port",
				port.ListenFlag(), u)
		}
		if !slices.Contains(addresses, u.Address) { // the address may be listed with both schemes
			addresses = append(addresses, u.Address)
		}
	}

	// The member advertises the first address by default, so prefer an address that other machines can reach.
	first := max(0, slices.IndexFunc(addresses, isBeyondLoopback))
	*c.listenAddress(port) = addresses[first]
	if c.AlsoListen == nil {
		c.AlsoListen = map[certs.Port][]string{}
	}
	c.AlsoListen[port] = slices.Delete(addresses, first, first+1)

	if port == certs.Metrics {
		c.MetricsOnlyTLS = !slices.ContainsFunc(urls, func(u URL) bool { return !u.TLS })

		if !c.MetricsOnlyTLS && slices.ContainsFunc(urls, func(u URL) bool { return u.TLS }) {
			return errors.New("--listen-metrics-urls has both http and https, but the port has the same protection " +
				"at all its addresses: use one scheme; the client port also serves /metrics")
		}
	}

	return c.applySchemes(port.ListenFlag(), port, urls)
}

// SetClientHTTPURLs sets HTTPClients, the HTTP-only addresses of the client port. Call it after SetListenURLs. It
// returns the same errors, and also rejects an address that was already passed to SetListenURLs.
func (c *Config) SetClientHTTPURLs(urls []URL) error {
	const flag = "--listen-client-http-urls"

	for _, u := range urls {
		if slices.Contains(c.HTTPClients, u.Address) {
			continue // the address is listed with both schemes
		}
		if slices.Contains(c.ListenAddresses(certs.Client), u.Address) {
			return fmt.Errorf("%s and --listen-client-urls both have %s: use different ports, "+
				"or remove %[1]s to serve gRPC and HTTP on one port", flag, u.Address)
		}
		c.HTTPClients = append(c.HTTPClients, u.Address)
	}
	return c.applySchemes(flag, certs.Client, urls)
}

// applySchemes adds the plain-text URLs of a client port with TLS to PlainClients, and checks the schemes of all other
// URLs.
func (c *Config) applySchemes(flag string, port certs.Port, urls []URL) error {
	for _, u := range urls {
		if port == certs.Client && c.isPlainBesideTLS(u) {
			c.PlainClients = append(c.PlainClients, u.Address)
			continue
		}
		if err := c.CheckScheme(flag, port, u); err != nil {
			return err
		}
	}
	return nil
}

// isPlainBesideTLS reports whether a client URL serves plain text even though the port has a certificate. This is
// allowed for a Unix socket, which file permissions protect. When invoked as etcd, it is allowed for any URL, because
// in etcd each URL's scheme decides.
func (c *Config) isPlainBesideTLS(u URL) bool {
	return !u.TLS && c.ClientTLS.Enabled() && (c.AsEtcd || listen.IsUnix(u.Address))
}

// CheckScheme returns an error if the scheme of u, which comes from the given flag, does not match what the port
// serves.
//
// The certificates determine whether a port uses TLS, not the scheme. A mismatch is rejected because the user might
// otherwise believe that a plain-text port uses TLS. With a TLS directory the scheme must always be https, because the
// client mode can change while the member is running.
func (c *Config) CheckScheme(flag string, port certs.Port, u URL) error {
	options := c.TLS()
	hasCertificate := options.Files(port).Enabled()
	servesBoth := port == certs.Metrics && options.Dir == "" && options.PlainMetrics
	other := URL{Address: u.Address, TLS: !u.TLS}

	switch {
	case u.TLS && !hasCertificate:
		return fmt.Errorf("%s has %v, but the %s port has no certificate: set %s and %s, or --tls-dir; "+
			"for plain text write %v", flag, u, port, port.Flag(certs.CertFile), port.Flag(certs.KeyFile), other)
	case u.TLS || !hasCertificate || servesBoth:
		return nil
	case options.Dir != "":
		return fmt.Errorf("%s has %v, but --tls-dir gives every port a certificate: write %v; "+
			"the file client-mode there can allow plain text for clients and metrics", flag, u, other)
	case port == certs.Metrics:
		return fmt.Errorf("%s has %v, but on non-loopback addresses the metrics port uses TLS with --cert-file: "+
			"write %v, or allow plain text with --insecure", flag, u, other)
	}
	return fmt.Errorf("%s has %v, but the %s port has a certificate and uses TLS at all its addresses: write %v",
		flag, u, port, other)
}

// ListenAddresses returns all listen addresses of a port as host:port, or nil if the port is disabled.
func (c *Config) ListenAddresses(port certs.Port) []string {
	if *c.listenAddress(port) == "" {
		return nil
	}

	addresses := append([]string{*c.listenAddress(port)}, c.AlsoListen[port]...)
	if port == certs.Client {
		addresses = append(addresses, c.HTTPClients...)
	}
	return addresses
}

func (c *Config) listenAddress(port certs.Port) *string {
	switch port {
	case certs.Client:
		return &c.ListenClient
	case certs.Peer:
		return &c.ListenPeer
	case certs.Metrics:
		return &c.ListenMetrics
	}
	return &c.ListenAdmin
}

// listensBeyondLoopback reports whether the port has a non-loopback address, which other machines may be able to reach.
func (c *Config) listensBeyondLoopback(port certs.Port) bool {
	return slices.ContainsFunc(c.ListenAddresses(port), isBeyondLoopback)
}

func isBeyondLoopback(address string) bool { return !isLoopback(hostOf(address)) }
