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

// Instead of the certificates that the operator generates, a user can provide certificates, CAs and a revocation list
// in Secrets that spec.tls refers to. This file validates those Secrets.

const (
	// userCertMargin is how long before its expiry a user-provided certificate is taken out of use.
	userCertMargin = time.Minute
	// maxUserSecretBytes limits the total size of the files in a user-provided Secret. They are copied into the State,
	// which must itself fit into a Secret.
	maxUserSecretBytes = 64 << 10
)

var (
	errMissing    = errors.New("it does not exist")
	errUnreadable = errors.New("the operator will retry")
)

// userSecret is a validated user-provided Secret. The zero value means that the field in spec.tls is not set.
type userSecret struct {
	name string
	certificate
	cas []*x509.Certificate
	// err explains why the Secret cannot be used. If it is set, certificate and cas are empty.
	err error
}

func (o userSecret) usable() bool { return o.name != "" && o.err == nil }

// userSecrets are the Secrets that spec.tls refers to.
type userSecrets struct {
	member, server, clientCA userSecret
	// revocationList is nil if the spec configures no list, or if the list is unusable, which revocationErr then
	// explains.
	revocationList []byte
	revocationErr  error
	// source holds the revocations in the Secret clientCA.
	source sourceRevocations
}

// errs returns one error for each Secret, which is nil if the Secret is usable or not configured.
func (o userSecrets) errs() []error {
	return []error{o.member.err, o.server.err, o.clientCA.err, o.revocationErr}
}

// UserSecretNames returns the names of the user-provided Secrets that must be read into Input.UserSecrets.
func UserSecretNames(c *api.RaftCluster) []string {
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

// userSecrets reads and validates the Secrets that spec.tls refers to. A server certificate must be currently valid and
// signed by its CA. A member certificate must also identify a member of this cluster. The client CA Secret needs only a
// ca.crt that can be parsed.
func (in Input) userSecrets() userSecrets {
	spec := in.Cluster.Spec.TLS
	server := func(c certificate, ca []byte) error {
		// Check the validity period here. The error from crypto/x509 contains the current time, and would therefore
		// change the status at every reconcile.
		for _, cert := range parse(c.Cert) {
			if in.Now.Before(cert.NotBefore) || in.Now.Add(userCertMargin).After(cert.NotAfter) {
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

	provided := userSecrets{
		member: in.readUserSecret("memberSecretName", spec.MemberSecretName,
			in.UserSecrets[spec.MemberSecretName], member),
		server: in.readUserSecret("serverSecretName", spec.ServerSecretName,
			withCACert(in.UserSecrets[spec.ServerSecretName]), server),
		clientCA: in.readUserSecret("clientCASecretName", spec.ClientCASecretName,
			in.UserSecrets[spec.ClientCASecretName], func(certificate, []byte) error { return nil }),
	}
	provided.revocationList, provided.revocationErr = in.revocationList()

	if provided.clientCA.usable() {
		var err error
		if provided.source, err = parseSource(in.UserSecrets[spec.ClientCASecretName]); err != nil {
			provided.rejectClientCA(in, err)
		}
	}
	return provided
}

// revocationList returns the certificate revocation list that the spec refers to, or nil if none is configured.
func (in Input) revocationList() ([]byte, error) {
	name := string(in.Cluster.Spec.TLS.RevocationListSecretName)
	if name == "" {
		return nil, nil
	}

	data, exists := in.UserSecrets[name]
	_, err := pki.ParseRevoked(data[keyCRL])
	switch {
	case !exists:
		err = errMissing
	case len(data[keyCRL]) > maxUserSecretBytes:
		err = fmt.Errorf("%s is larger than %d bytes", keyCRL, maxUserSecretBytes)
	case err != nil:
		err = fmt.Errorf("%s: %w", keyCRL, err)
	default:
		return cleaned(data[keyCRL]), nil
	}
	return nil, in.unusable(name, "spec.tls.revocationListSecretName", err)
}

// unusable returns the error to report for the named Secret, to which the given spec field refers. If the API server
// failed to return the Secret, that failure is reported instead of cause.
func (in Input) unusable(name, field string, cause error) error {
	if err := in.Unreadable[name]; err != nil {
		return fmt.Errorf("%w; %w", err, errUnreadable)
	}
	return fmt.Errorf("cannot use Secret %s: %w: correct it, or remove %s", name, cause, field)
}

// withCACert returns the data of a server certificate Secret, with a ca.crt added if it is missing. ACME issuers and
// "kubectl create secret tls" write no ca.crt. The last certificate in tls.crt is then used as the CA: the highest
// issuer, or the server certificate itself. Member and client CAs are never derived like this, because they grant
// access.
func withCACert(data Data) Data {
	chain := parse(data[keyCert])
	if len(data[keyCA]) > 0 || len(chain) == 0 {
		return data
	}

	data = maps.Clone(data)
	data[keyCA] = pki.EncodeCertificates(chain[len(chain)-1])
	return data
}

// readUserSecret validates the named Secret, to which the given field of spec.tls refers. data is nil if the Secret is
// missing or empty.
func (in Input) readUserSecret(field, name string, data Data, check func(c certificate, ca []byte) error) userSecret {
	if name == "" {
		return userSecret{}
	}

	c := certificate{Cert: data[keyCert], Key: data[keyKey]}
	cas, err := pki.ParseCertificates(data[keyCA])
	switch {
	case data == nil:
		err = errMissing
	case len(c.Cert)+len(c.Key)+len(data[keyCA]) > maxUserSecretBytes:
		err = fmt.Errorf("it is larger than %d bytes", maxUserSecretBytes)
	case err != nil:
		err = fmt.Errorf("%s: %w", keyCA, err)
	default:
		err = check(c, data[keyCA])
	}

	if err != nil {
		return userSecret{name: name, err: in.unusable(name, "spec.tls."+field, err)}
	}

	return userSecret{name: name, certificate: certificate{Cert: cleaned(c.Cert), Key: cleaned(c.Key)}, cas: cas}
}

// cleaned returns a file in the form that the members of every release can read. The file must have been validated.
func cleaned(file []byte) []byte {
	clean, _ := pki.CleanPEM(file)
	return clean
}

func (in Input) memberIdentity() pki.Identity {
	return pki.Identity{Cluster: Name(in.Cluster), Role: pki.RoleMember}
}
