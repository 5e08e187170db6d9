package ports

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/manager"

	"raftsman.dev/api/pki"
)

const metricsPath = "/metrics"

// MetricsSecurity configures how the metrics endpoint is secured. The zero value uses TLS 1.3 with a self-signed
// certificate, and requires a bearer token whose user may get the non-resource URL /metrics.
type MetricsSecurity struct {
	// Insecure serves the metrics in plain text to every client.
	Insecure bool
	// CertDir is the directory with the server's tls.crt and tls.key. The files are reread for every handshake.
	CertDir string
}

// Metrics opens the port that serves page at /metrics, and uses apiServer to review tokens. It returns an error if the
// certificate cannot be loaded or the address cannot be bound.
func Metrics(
	address string,
	security MetricsSecurity,
	page http.Handler,
	apiServer client.Writer,
	log logr.Logger,
) (*manager.Server, error) {
	mux := http.NewServeMux()
	if security.Insecure {
		log.Info("serving metrics without TLS and authentication because of --metrics-insecure", "address", address)
		mux.Handle("GET "+metricsPath, page)
		return listen(address, nil, mux)
	}

	secure, err := serverTLS(security.CertDir)
	if err != nil {
		return nil, err
	}

	mux.Handle("GET "+metricsPath, newAuthorizer(page, apiServer, log))
	return listen(address, secure, mux)
}

func serverTLS(dir string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS13}
	if dir == "" {
		const lifetime = 10 * 365 * 24 * time.Hour // the key is lost when the process exits anyway
		self, err := pki.NewCA("raftsman-operator", time.Now(), lifetime)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(self.Cert, self.Key)
		config.Certificates = []tls.Certificate{pair}
		return config, err
	}

	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		cert, certErr := os.ReadFile(filepath.Join(dir, corev1.TLSCertKey))
		key, keyErr := os.ReadFile(filepath.Join(dir, corev1.TLSPrivateKeyKey))
		pair, err := pki.ParseKeyPair(cert, key)
		return &pair, cmp.Or(certErr, keyErr, err)
	}

	if _, err := config.GetCertificate(nil); err != nil {
		return nil, fmt.Errorf("--metrics-cert-dir %s must hold tls.crt and tls.key: %w", dir, err)
	}
	return config, nil
}
