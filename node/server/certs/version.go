package certs

import "crypto/tls"

// TLSVersion is a version of TLS, as etcd's flags name it.
type TLSVersion string

// The versions that a member supports.
const (
	TLS12 TLSVersion = "TLS1.2"
	TLS13 TLSVersion = "TLS1.3"
)

// cipherSuites are the suites of TLS 1.2 with forward secrecy and authenticated encryption. Go's default also has CBC.
var cipherSuites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// allowsTLS12 reports whether a port accepts TLS 1.2. With single files that is the default, as in etcd.
func (o Options) allowsTLS12(port Port) bool {
	byDefault := o.MinVersion == "" && o.Dir == ""
	return port.role() == "" && (byDefault || o.MinVersion == TLS12)
}
