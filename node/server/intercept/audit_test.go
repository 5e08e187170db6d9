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

// floodCalls is a number of calls that exceeds the burst of a log rate limit.
const floodCalls = 3 * logging.BurstLines

// auditedMember is a fake member with an Authorizer whose log lines are captured. Its only user is root.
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

// flood makes floodCalls calls to a method whose handler returns result, and returns how many lines they logged. name
// is the user in the caller's certificate, or "" for no certificate.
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

// TestUnauthenticatedCallsAreAuditedAtBoundedRate checks that no method lets an unauthenticated caller flood the log.
// The caller has either no certificate, or one whose name is not a user.
func TestUnauthenticatedCallsAreAuditedAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			authEnabled bool
			name        string
		}{{false, ""}, {true, ""}, {true, "no user"}} {
			for method := range rules {
				// A caller can also cancel its calls. The member confirms a denial by catching up with the log, so such
				// a call fails with the context's error and is never recorded as denied.
				for _, result := range []error{nil, context.Canceled} {
					m := newAuditedMember(t, c.authEnabled)
					m.catchUpErr = result

					// A successful login proves the caller's identity, so it is always logged.
					loggedIn := method == pb.Auth_Authenticate_FullMethodName && result == nil
					if lines := m.flood(c.name, method, result); lines > logging.BurstLines && !loggedIn {
						t.Errorf("%+v, %s with result %v: logged %d lines, want at most %d",
							c, method, result, lines, logging.BurstLines)
					}
				}
			}
		}
	})
}

// TestFloodHidesNoChange checks that a flood of anonymous calls does not suppress the audit lines for authenticated
// calls, including calls that may have taken effect despite an error.
func TestFloodHidesNoChange(t *testing.T) {
	for _, authEnabled := range []bool{false, true} {
		m := newAuditedMember(t, authEnabled)
		// Each method has its own rate limit, so a flood of one method must not hide another.
		m.flood("", pb.Auth_AuthStatus_FullMethodName, nil)
		if m.flood("", pb.Auth_AuthEnable_FullMethodName, nil) == 0 {
			t.Error("AuthEnable was not logged after a flood of AuthStatus calls")
		}

		for method, r := range rules {
			// Exhaust the method's rate limit anonymously. Every call by root must still be logged, unless the method
			// is not audited, or is open to anyone and so does not verify that the caller is root.
			m.flood("", method, context.Canceled)
			if !r.audited || r.callers == anyCaller {
				continue
			}

			for _, result := range []error{nil, context.Canceled} {
				if lines := m.flood(auth.Root, method, result); lines != floodCalls {
					t.Errorf("%s as root with result %v: logged %d lines, want %d", method, result, lines, floodCalls)
				}
			}
		}

		// Successful logins are logged even though the loop has exhausted the limit of that method too.
		if lines := m.flood("", pb.Auth_Authenticate_FullMethodName, nil); lines != floodCalls {
			t.Errorf("successful logins: logged %d lines, want %d", lines, floodCalls)
		}
	}
}
