package authority

import (
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

const (
	// ownMargin is how long before its expiry a user's certificate is taken out of use.
	ownMargin = time.Minute
	// maxOwnBytes bounds the files of a user's Secret, because the State must fit into a Secret.
	maxOwnBytes = 64 << 10
)

var (
	errMissing    = errors.New("it does not exist")
	errUnreadable = errors.New("the operator will retry")
)

// ownSecret is a user's Secret. The zero value stands for a field of spec.tls that is not set.
type ownSecret struct {
	name string
	certificate
	cas []*x509.Certificate
	// err says why it cannot be used. It has no certificate and no CAs then.
	err error
}

func (o ownSecret) usable() bool { return o.name != "" && o.err == nil }

// ownSecrets are the Secrets that spec.tls names.
type ownSecrets struct {
	member, server, clientCA ownSecret
	// revocationList is nil if the spec names none, or if revocationErr says why it cannot be used.
	revocationList []byte
	revocationErr  error
}

// errs returns the error of each Secret, or nil in its place.
func (o ownSecrets) errs() []error {
	return []error{o.member.err, o.server.err, o.clientCA.err, o.revocationErr}
}

// OwnSecretNames returns the names of the user's Secrets that Input.Own needs.
func OwnSecretNames(c *api.RaftCluster) []string {
	spec := c.Spec.TLS
	names := []string{
		spec.MemberSecretName, spec.ServerSecretName, spec.ClientCASecretName, string(spec.RevocationListSecretName),
	}
	for _, source := range c.Passwords() {
		names = append(names, string(source.SecretName))
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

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
			return errors.New("the CA has expired or is not valid yet")
		}
		return err
	}

	member := func(c certificate, ca []byte) error {
		if err := server(c, ca); err != nil {
			return err
		}
		return pki.Verify(parse(c.Cert), parse(ca), in.Now, in.memberIdentity())
	}

	own := ownSecrets{
		member: in.readOwn("memberSecretName", spec.MemberSecretName, in.Own[spec.MemberSecretName], member),
		server: in.readOwn("serverSecretName", spec.ServerSecretName, withCACert(in.Own[spec.ServerSecretName]),
			server),
		clientCA: in.readOwn("clientCASecretName", spec.ClientCASecretName, in.Own[spec.ClientCASecretName],
			func(certificate, []byte) error { return nil }),
	}
	own.revocationList, own.revocationErr = in.revocationList()
	return own
}

// revocationList returns the list that the spec names; nil if it names none.
func (in Input) revocationList() ([]byte, error) {
	name := string(in.Cluster.Spec.TLS.RevocationListSecretName)
	if name == "" {
		return nil, nil
	}

	data, exists := in.Own[name]
	_, err := pki.ParseRevoked(data[keyCRL])
	switch {
	case !exists:
		err = errMissing
	case len(data[keyCRL]) > maxOwnBytes:
		err = fmt.Errorf("%s is larger than %d bytes", keyCRL, maxOwnBytes)
	case err != nil:
		err = fmt.Errorf("%s: %w", keyCRL, err)
	default:
		return data[keyCRL], nil
	}
	return nil, in.unusable(name, "spec.tls.revocationListSecretName", err)
}

// unusable returns the error for a user's Secret that a field of the spec names.
func (in Input) unusable(name, field string, cause error) error {
	if err := in.Unreadable[name]; err != nil {
		return fmt.Errorf("%w; %w", err, errUnreadable)
	}
	return fmt.Errorf("cannot use Secret %s: %w: correct it, or remove %s", name, cause, field)
}

// withCACert returns the Secret of a server certificate with a ca.crt. ACME issuers and kubectl create secret tls write
// none. The last certificate of tls.crt then takes its place: the highest issuer, or the server certificate itself.
// The CAs of members and clients are never derived like this, because they grant access.
func withCACert(data Data) Data {
	chain := parse(data[keyCert])
	if len(data[keyCA]) > 0 || len(chain) == 0 {
		return data
	}

	data = maps.Clone(data)
	data[keyCA] = pki.EncodeCertificates(chain[len(chain)-1])
	return data
}

// readOwn checks the Secret that a field of spec.tls names. data is nil if the Secret is missing or empty.
func (in Input) readOwn(field, name string, data Data, check func(c certificate, ca []byte) error) ownSecret {
	if name == "" {
		return ownSecret{}
	}

	c := certificate{Cert: data[keyCert], Key: data[keyKey]}
	cas, err := pki.ParseCertificates(data[keyCA])
	switch {
	case data == nil:
		err = errMissing
	case len(c.Cert)+len(c.Key)+len(data[keyCA]) > maxOwnBytes:
		err = fmt.Errorf("it is larger than %d bytes", maxOwnBytes)
	case err != nil:
		err = fmt.Errorf("%s: %w", keyCA, err)
	default:
		err = check(c, data[keyCA])
	}

	if err != nil {
		return ownSecret{name: name, err: in.unusable(name, "spec.tls."+field, err)}
	}

	return ownSecret{name: name, certificate: c, cas: cas}
}

func (in Input) memberIdentity() pki.Identity {
	return pki.Identity{Cluster: Name(in.Cluster), Role: pki.RoleMember}
}
