package certs

import (
	"crypto/tls"
	"fmt"
	"slices"
)

// TLSVersion is a TLS version, spelled as in etcd's flags.
type TLSVersion string

// The versions that a member supports.
const (
	TLS12 TLSVersion = "TLS1.2"
	TLS13 TLSVersion = "TLS1.3"
)

// strongSuites lists the cipher suites with forward secrecy and authenticated encryption. Go's default also includes
// CBC suites.
var strongSuites = []uint16{
	// Go always enables the TLS 1.3 suites. They are listed because users often include them in --cipher-suites.
	tls.TLS_AES_128_GCM_SHA256,
	tls.TLS_AES_256_GCM_SHA384,
	tls.TLS_CHACHA20_POLY1305_SHA256,

	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// allowsTLS12 reports whether the port accepts TLS 1.2. Only the client and metrics ports can, which are the ports that
// require no certificate role. Without a TLS directory they do so by default, as in etcd.
func (o Options) allowsTLS12(port Port) bool {
	byDefault := o.MinVersion == "" && o.Dir == ""
	return port.role() == "" && (byDefault || o.MinVersion == TLS12)
}

// explainVersion adds a remedy to a handshake error if allowing TLS 1.2 would have admitted the client. lowest is the
// port's minimum version, and offered lists the client's versions. For example, nginx before 1.23.4 does not offer TLS
// 1.3 by default.
func explainVersion(err error, port Port, lowest uint16, offered []uint16) error {
	needsTLS12 := slices.Contains(offered, tls.VersionTLS12) && !slices.Contains(offered, tls.VersionTLS13)
	couldAllowTLS12 := port.role() == "" && lowest > tls.VersionTLS12
	if !needsTLS12 || !couldAllowTLS12 {
		return err
	}

	return fmt.Errorf("this port requires TLS 1.3: enable it in the client or proxy, or set --tls-min-version=%s "+
		"(in a RaftCluster, spec.tls.minVersion): %w", TLS12, err)
}

// cipherSuites returns the IDs of the suites in Options.CipherSuites. It rejects a weak or unknown suite, because
// skipping the suite would silently lock out the clients that need it.
func (o Options) cipherSuites() ([]uint16, error) {
	if len(o.CipherSuites) == 0 {
		return strongSuites, nil
	}

	var ids []uint16
	for _, name := range o.CipherSuites {
		i := slices.IndexFunc(strongSuites, func(id uint16) bool {
			// The ChaCha20 suites also have an older name without the hash suffix.
			return tls.CipherSuiteName(id) == name || tls.CipherSuiteName(id) == name+"_SHA256"
		})
		if i < 0 {
			return nil, fmt.Errorf("--cipher-suites has %q, which is weak or unknown: "+
				"keep only the suites of TLS 1.3, and the suites TLS_ECDHE_* with GCM or CHACHA20", name)
		}
		ids = append(ids, strongSuites[i])
	}
	return ids, nil
}
