package nodetest

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// Page is an HTTP response.
type Page struct {
	Code  int
	Text  string
	Proto string // such as "HTTP/1.1"
}

// Fetch sends an HTTP request, which is a POST if body is not empty and a GET otherwise. header holds alternating names
// and values.
func Fetch(t testing.TB, client *http.Client, url, body string, header ...string) Page {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(Context(t), method, url, strings.NewReader(body))
	NoError(t, err)

	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			request.Host = header[i+1]
		}
		request.Header.Set(header[i], header[i+1])
	}

	response, err := client.Do(request)
	NoError(t, err)
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	NoError(t, err)
	return Page{Code: response.StatusCode, Text: string(text), Proto: response.Proto}
}

// MetricsPage fetches a path such as /metrics or /readyz from the member's metrics port. It connects with ClientTLS.
func (c *Cluster) MetricsPage(name, path string) Page {
	c.t.Helper()
	url := BaseURL(c.ClientTLS, c.Member(name).MetricsAddress()) + path
	return Fetch(c.t, c.HTTPClient(c.ClientTLS), url, "")
}

// HTTPClient returns a client that opens a new connection for every request. A nil config means no TLS.
func HTTPClient(config *tls.Config) *http.Client {
	return &http.Client{
		Timeout:   Timeout,
		Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true},
	}
}

// BaseURL returns the https URL of an address, or its http URL if config is nil.
func BaseURL(config *tls.Config, address string) string {
	if config == nil {
		return "http://" + address
	}
	return "https://" + address
}

// DialFrom opens a TCP connection to address from the given loopback IP address.
func DialFrom(t testing.TB, ip, address string) net.Conn {
	t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}, Timeout: Timeout}
	conn, err := dialer.Dial("tcp", address)
	NoError(t, err)

	t.Cleanup(func() { conn.Close() })
	return conn
}

// Metric returns the value of a member's metric. metric includes the labels, if it has any.
func (c *Cluster) Metric(name, metric string) float64 {
	c.t.Helper()
	_, rest, _ := strings.Cut(c.MetricsPage(name, "/metrics").Text, "\n"+metric+" ")
	text, _, _ := strings.Cut(rest, "\n")

	value, err := strconv.ParseFloat(text, 64)
	if err != nil {
		c.t.Fatalf("%s reports no value of %s: %v", name, metric, err)
	}
	return value
}
