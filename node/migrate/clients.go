package migrate

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/wait"
)

// A cut-over locks out every client that the new cluster does not accept. A Raftsman source therefore lists its open
// connections, and this file judges each of them as the new cluster would. Unlike the other findings, these are
// replaced every few seconds, so they disappear once their cause is fixed.

const (
	// clientCheckInterval is the pause between two checks.
	clientCheckInterval = 5 * time.Second
	// maxClientFindings limits the rejected clients that are named, because the findings are stored in a RaftCluster.
	maxClientFindings = 10
)

// errOwnPassword means that a login cannot be judged. Both clusters have only salted hashes, which cannot be compared.
var errOwnPassword = errors.New("the new cluster takes that user's password from its own Secret, which must match")

// clientPolicy tells which clients the new cluster will accept.
type clientPolicy struct {
	// checkTLS is Member.CheckTLS.
	checkTLS func(version uint16, chain []*x509.Certificate) error
	// users returns the users that the cluster would have if it were opened now.
	users func() (*auth.State, error)
}

// watchClients checks the source's clients once, and then keeps checking in the background until ctx is done. A slow
// source member therefore does not delay the copy or the cut-over.
func (m *migration) watchClients(ctx context.Context) error {
	if m.clients == nil {
		m.addFinding("the source's clients are unchecked, because the new member's TLS settings are not known yet")
		return nil
	}

	own := len(m.reachable) // m.client has one connection to each endpoint
	m.clientFindings.Store(new(m.checkClients(ctx, own)))
	go func() {
		for wait.Sleep(ctx, clientCheckInterval) == nil {
			m.clientFindings.Store(new(m.checkClients(ctx, own)))
		}
	}()
	return nil
}

// checkClients returns the findings about the source's clients. own is the number of the migration's own connections.
func (m *migration) checkClients(ctx context.Context, own int) (findings []string) {
	users, err := m.clients.users()
	if err != nil {
		users = auth.New() // accepts every user
		findings = append(findings, fmt.Sprintf("the users of the source's clients are unchecked: %.300v", err))
	}

	list, err := m.listConnections(ctx)
	switch {
	case status.Code(err) == codes.Unimplemented:
		findings = append(findings, "the source's clients are unchecked, because etcd and Raftsman before 0.4 "+
			"do not list them")
		return append(findings, m.checkOwnCredentials(users)...)
	case err != nil:
		return append(findings, fmt.Sprintf("the source's clients are unchecked: %.300v", err))
	}

	for _, cause := range list.Unlisted {
		findings = append(findings, fmt.Sprintf("some of the source's clients are unchecked, because %.300s", cause))
	}
	if list.IsTruncated {
		findings = append(findings, "some of the source's clients are unchecked, because it has too many to list")
	}
	return append(m.clients.rejected(list, users, own), findings...)
}

func (m *migration) listConnections(ctx context.Context) (list admin.Connections, err error) {
	ctx, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
	defer cancel()

	var response wrapperspb.BytesValue
	err = m.client.ActiveConnection().Invoke(ctx, admin.ConnectionsFullMethod, &emptypb.Empty{}, &response)
	if err == nil {
		err = json.Unmarshal(response.GetValue(), &list)
	}
	return list, err
}

// checkOwnCredentials judges the only client that is known without a list, which is the migration itself.
func (m *migration) checkOwnCredentials(users *auth.State) []string {
	own := admin.ConnectionGroup{User: strings.TrimSpace(m.Source.User)}
	config, _ := m.Source.TLS() // the migration has connected with it
	scheme, _, hasScheme := strings.Cut(m.Source.Endpoints[0], "://")
	if scheme == "https" || (!hasScheme && config != nil) {
		own.TLSVersion = tls.VersionTLS13
	}
	if own.TLSVersion != 0 && config != nil && len(config.Certificates) > 0 {
		own.Chain = slices.Concat(config.Certificates[0].Certificate...)
	}

	return m.clients.report("a client that connects like this migration", own, users)
}

// rejected returns a sorted finding for each group of connections that the new cluster would reject.
func (p clientPolicy) rejected(list admin.Connections, users *auth.State, own int) (findings []string) {
	for _, group := range list.Groups {
		if group.HasCaller && group.Count <= own {
			continue // no other client uses the migration's credentials
		}

		applicable := users
		if list.AuthEnabled && group.User == "" {
			applicable = auth.New() // it has not logged in on this connection, so its user is still unknown
		}
		client := fmt.Sprintf("the client at %.300s", strings.Join(group.Addresses, ", "))
		if group.HasMoreAddresses {
			client += " and other addresses"
		}
		findings = append(findings, p.report(client, group, applicable)...)
	}

	slices.Sort(findings)
	findings = slices.Compact(findings)
	if more := len(findings) - maxClientFindings; more > 0 {
		findings = append(findings[:maxClientFindings],
			fmt.Sprintf("findings about the source's clients that do not fit into this list: %d", more))
	}
	return findings
}

// report returns the finding about one client, if there is one.
func (p clientPolicy) report(client string, group admin.ConnectionGroup, users *auth.State) []string {
	credentials, err := p.judge(group, users)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errOwnPassword):
		return []string{fmt.Sprintf("the password is unchecked for %s, %s: %v", client, credentials, err)}
	}
	return []string{fmt.Sprintf("the new cluster would reject %s, %s: %.400v", client, credentials, err)}
}

// judge describes the credentials of a group, and returns the reason why the new cluster would reject them, if any.
func (p clientPolicy) judge(group admin.ConnectionGroup, users *auth.State) (description string, _ error) {
	chain, err := x509.ParseCertificates(group.Chain)
	if err != nil {
		return "with an unreadable certificate", err
	}

	description = "without a certificate"
	certificateUser := ""
	if len(chain) > 0 {
		certificateUser = pki.UserOf(chain[0])
		description = fmt.Sprintf("with a certificate for %.200q from the CA %.200q", certificateUser, chain[0].Issuer)
	}
	user := cmp.Or(group.User, certificateUser)
	usesPassword := user != certificateUser
	if usesPassword {
		description += fmt.Sprintf(", logged in as %.200q", user)
	}

	err = p.checkTLS(group.TLSVersion, chain)
	if _, isUntrusted := errors.AsType[x509.UnknownAuthorityError](err); isUntrusted {
		err = errors.New("it does not trust that CA: add the CA to the Secret in spec.tls.clientCASecretName")
	}
	if err != nil {
		return description, err
	}

	rights, err := users.RightsOf(auth.Caller{Name: user})
	switch {
	case errors.Is(err, auth.ErrNoUser):
		return description, errors.New("it requires a user: give the client credentials, or set spec.anonymousAccess")
	case err != nil && group.User != "" && !group.IsManaged:
		return description, nil // the user is newer than the copy's users, and the cut-over copies it
	case err != nil:
		return description, errors.New("it will not have that user: add the user to spec.access")
	case usesPassword && rights.User.NoPassword:
		return description, errors.New("that user will have no password: specify one in the spec")
	case usesPassword && rights.User.HasRole(auth.NamedRolePrefix+user):
		return description, errOwnPassword
	}
	return description, nil
}
