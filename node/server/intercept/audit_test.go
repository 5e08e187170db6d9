package intercept

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/store/auth"
)

// floodCalls is more than a limit on log lines allows at once.
const floodCalls = 3 * logging.BurstLines

// auditedMember has an Authorizer and its log. Root is its only user.
type auditedMember struct {
	authorizer *Authorizer
	state      *auth.State
	catchUpErr error
	lines      []string
}

func newAuditedMember(t *testing.T, authEnabled bool) *auditedMember {
	change := auth.Change{Op: auth.SetManaged, TokenKey: "k", Managed: auth.Managed{Prefix: "s:", Enabled: authEnabled}}
	state, err := auth.New().Apply(&change)
	if err != nil {
		t.Fatal(err)
	}

	m := &auditedMember{state: state}
	m.authorizer = &Authorizer{Users: m, Audit: NewAudit(logTo(&m.lines)), CertificatesNameUsers: true}
	return m
}

func (m *auditedMember) AuthState() *auth.State        { return m.state }
func (m *auditedMember) CatchUp(context.Context) error { return m.catchUpErr }

// flood calls a method whose handler returns result, and returns the number of new lines. name is the name in the
// caller's certificate; empty for no certificate.
func (m *auditedMember) flood(name, method string, result error) int {
	var info credentials.TLSInfo
	if name != "" {
		info.State.VerifiedChains = [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: name}}}}
	}
	ctx := peer.NewContext(context.Background(), &peer.Peer{Addr: &net.TCPAddr{}, AuthInfo: info})
	handle := func(context.Context, any) (any, error) { return nil, result }

	before := len(m.lines)
	for range floodCalls {
		_, _ = m.authorizer.Unary(ctx, nil, &grpc.UnaryServerInfo{FullMethod: method}, handle)
	}
	return len(m.lines) - before
}

// TestUnauthenticatedCallsAreAuditedAtBoundedRate tries every method. A caller that cancels its calls is never denied,
// because the member cannot confirm the refusal.
func TestUnauthenticatedCallsAreAuditedAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			authEnabled bool
			name        string
		}{{false, ""}, {true, ""}, {true, "no user"}} {
			for method := range rules {
				for _, result := range []error{nil, context.Canceled} {
					m := newAuditedMember(t, c.authEnabled)
					m.catchUpErr = result

					loggedIn := method == pb.Auth_Authenticate_FullMethodName && result == nil
					if lines := m.flood(c.name, method, result); lines > logging.BurstLines && !loggedIn {
						t.Errorf("%+v, %s with the result %v: %d lines", c, method, result, lines)
					}
				}
			}
		}
	})
}

// TestFloodHidesNoChange: the calls of users are all logged, also those that may have taken effect despite an error.
func TestFloodHidesNoChange(t *testing.T) {
	for _, authEnabled := range []bool{false, true} {
		m := newAuditedMember(t, authEnabled)
		m.flood("", pb.Auth_AuthStatus_FullMethodName, nil)
		if m.flood("", pb.Auth_AuthEnable_FullMethodName, nil) == 0 {
			t.Error("anonymous calls of one method hide the calls of another")
		}

		for method, r := range rules {
			m.flood("", method, context.Canceled)
			if !r.audited || r.callers == anyCaller {
				continue
			}

			for _, result := range []error{nil, context.Canceled} {
				if lines := m.flood(auth.Root, method, result); lines != floodCalls {
					t.Errorf("%s with the result %v: %d lines for %d calls", method, result, lines, floodCalls)
				}
			}
		}

		if lines := m.flood("", pb.Auth_Authenticate_FullMethodName, nil); lines != floodCalls {
			t.Errorf("%d lines for %d logins", lines, floodCalls)
		}
	}
}
