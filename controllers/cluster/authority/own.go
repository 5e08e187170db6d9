package authority

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"raftsman.dev/api/pki"
)

const (
	// ownMargin is how long before its expiry a user's certificate is taken out of use.
	ownMargin = time.Minute
	// maxOwnBytes bounds the files of a user's Secret, because the State must fit into a Secret.
	maxOwnBytes = 64 << 10
)

// ownSecret is a user's Secret. The zero value stands for a field of spec.tls that is not set.
type ownSecret struct {
	name string
	certificate
	roots []*x509.Certificate
	// err says why it cannot be used. It has no certificate and no roots then.
	err error
}

func (o ownSecret) usable() bool { return o.name != "" && o.err == nil }

// ownSecrets are the Secrets that spec.tls names.
type ownSecrets struct{ member, server, clientCA ownSecret }

func (o ownSecrets) err() error { return errors.Join(o.member.err, o.server.err, o.clientCA.err) }

func (in Input) ownSecrets() ownSecrets {
	spec := in.Cluster.Spec.TLS
	server := func(c certificate, ca []byte) error {
		// The error of crypto/x509 would contain the current time, and so change the status at every reconcile.
		for _, cert := range parse(c.Cert) {
			if in.Now.Before(cert.NotBefore) || in.Now.Add(ownMargin).After(cert.NotAfter) {
				return fmt.Errorf("the certificate is valid only from %s to %s",
					formatTime(cert.NotBefore), formatTime(cert.NotAfter))
			}
		}

		err := c.verifyFor(x509.ExtKeyUsageServerAuth, ca, in.Now)
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			return errors.New("the root has expired or is not valid yet")
		}
		return err
	}

	member := func(c certificate, ca []byte) error {
		if err := server(c, ca); err != nil {
			return err
		}
		return pki.Verify(parse(c.Cert), parse(ca), in.Now, in.memberIdentity())
	}

	return ownSecrets{
		member: in.ownSecret("memberSecretName", spec.MemberSecretName, member),
		server: in.ownSecret("serverSecretName", spec.ServerSecretName, server),
		clientCA: in.ownSecret("clientCASecretName", spec.ClientCASecretName,
			func(certificate, []byte) error { return nil }),
	}
}

func (in Input) ownSecret(field, name string, check func(c certificate, ca []byte) error) ownSecret {
	if name == "" {
		return ownSecret{}
	}

	data, exists := in.Own[name]
	c := certificate{Cert: data[keyCert], Key: data[keyKey]}
	roots, err := pki.ParseCertificates(data[keyCA])
	switch {
	case !exists:
		err = errors.New("it does not exist or cannot be read")
	case len(c.Cert)+len(c.Key)+len(data[keyCA]) > maxOwnBytes:
		err = fmt.Errorf("it is larger than %d bytes", maxOwnBytes)
	case err != nil:
		err = fmt.Errorf("%s: %w", keyCA, err)
	default:
		err = check(c, data[keyCA])
	}

	if err != nil {
		return ownSecret{
			name: name,
			err:  fmt.Errorf("cannot use Secret %s: %w: correct it, or remove spec.tls.%s", name, err, field),
		}
	}

	return ownSecret{name: name, certificate: c, roots: roots}
}

func (in Input) memberIdentity() pki.Identity {
	return pki.Identity{Cluster: Name(in.Cluster), Role: pki.RoleMember}
}
