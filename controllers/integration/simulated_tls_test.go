//go:build integration

package integration

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// tlsVolume is the simulated Secret volume of a Pod, which holds the member's TLS directory.
type tlsVolume struct {
	files map[string][]byte
	// annotation is the Pod's annotation when the files were read.
	annotation string
}

// mount reads the Secret that the Pod mounts. ok is false if the Secret is missing.
func (w *simulation) mount(ctx context.Context, p *corev1.Pod) (_ tlsVolume, ok bool) {
	i := slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Secret != nil })
	if i < 0 {
		return tlsVolume{}, false
	}
	secret := &corev1.Secret{}
	err := w.api.Get(ctx, client.ObjectKey{Namespace: p.Namespace, Name: p.Spec.Volumes[i].Secret.SecretName}, secret)
	return tlsVolume{files: secret.Data, annotation: p.Annotations[api.AnnotationTLSDigest]}, err == nil
}

// remount updates the volume when the Pod's TLS digest annotation changes, as a kubelet does on any Pod update. A real
// kubelet also refreshes the volume once a minute, which the simulation does not.
func (w *simulation) remount(ctx context.Context, p *corev1.Pod, m *member) {
	if m.tls.annotation == p.Annotations[api.AnnotationTLSDigest] { // only this goroutine writes it
		return
	}
	if volume, ok := w.mount(ctx, p); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		m.tls = volume
	}
}

// requireOperatorTLS makes the admin port of a member accept only the operator of its cluster.
func (m *member) requireOperatorTLS(l net.Listener, cluster string) net.Listener {
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m.w.mu.Lock()
		files := m.tls.files
		m.w.mu.Unlock()
		cas, err := pki.ParseCertificates(files[pki.FileMemberCA])
		if err != nil {
			return nil, err
		}

		own, err := tls.X509KeyPair(files[pki.FileMemberCert], files[pki.FileMemberKey])
		return &tls.Config{
			MinVersion:   tls.VersionTLS13,
			Certificates: []tls.Certificate{own},
			ClientAuth:   tls.RequireAnyClientCert,
			VerifyConnection: func(s tls.ConnectionState) error {
				return pki.Verify(s.PeerCertificates, cas, time.Now(), pki.Identity{
					Cluster: m.namespace + "." + cluster,
					Role:    pki.RoleOperator,
				})
			},
		}, err
	}})
}

// plainTextClient is the address of a simulated client that connects to every member that accepts plaintext.
const plainTextClient = "192.0.2.9"

// tlsReport returns the member's report about its TLS directory. The caller holds mu.
func (m *member) tlsReport() *admin.TLS {
	report := &admin.TLS{Digest: pki.Digest(m.tls.files)}
	if pki.Mode(m.tls.files[pki.FileClientMode]) != pki.ModeRequire {
		report.PlainClients = []admin.PlainClient{{Address: plainTextClient, Connections: 1, LastSeen: time.Now()}}
	}
	return report
}
