package migrate

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// A failed attempt is retried after firstRetry. The pause doubles up to lastRetry, because each attempt puts load on
// the source.
const (
	firstRetry = 2 * time.Second
	lastRetry  = 5 * time.Minute
)

// Member provides the Service's access to the member that it runs in.
type Member struct {
	Log    standby.Log
	Store  *kv.Store
	Access *standby.Access
	// CheckTLS returns the reason why the client port would reject a connection. version is 0 for plain text.
	CheckTLS func(version uint16, chain []*x509.Certificate) error
	// Cluster returns the cluster ID.
	Cluster func() uint64
	// Scratch is a directory for temporary files, and FreeBytes returns the room on its volume.
	Scratch   string
	FreeBytes func() int64
	Logger    logr.Logger
}

// Service runs the migration of a standby on one of its members. It is safe for concurrent use.
type Service struct {
	member Member

	mu struct {
		sync.Mutex
		source  *admin.Source
		status  admin.Migration    // zero unless Lead is running
		restart context.CancelFunc // cancels the attempts for the current source
	}
}

// NewService returns a Service that has no source yet.
func NewService(m Member) *Service {
	s := &Service{member: m}
	s.mu.restart = func() {}
	return s
}

// SetSource sets the cluster to copy, with its credentials. A different source restarts the migration.
func (s *Service) SetSource(source *admin.Source) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if source.Digest() != s.mu.source.Digest() {
		s.mu.restart()
	}
	s.mu.source = source
}

// Status returns the migration's status, or nil unless the cluster is a standby of a live source.
func (s *Service) Status() *admin.Migration {
	s.mu.Lock()
	defer s.mu.Unlock()

	state := s.member.Store.Standby()
	if !state.Active || !state.Request.IsMigration {
		return nil
	}
	status := s.mu.status
	status.ClusterID = fmt.Sprintf("%016x", s.member.Cluster())
	status.CutOver = state.Request.Promote
	status.SourceDigest = s.mu.source.Digest()
	return &status
}

// Lead runs the migration in the given term until ctx is done, which must happen when the term or the standby ends.
func (s *Service) Lead(ctx context.Context, term uint64) {
	for ctx.Err() == nil {
		attempting, restart := context.WithCancel(ctx)
		s.mu.Lock()
		source := s.mu.source
		s.mu.restart = restart
		s.mu.status = admin.Migration{Phase: admin.MigrationChecking}
		s.mu.Unlock()

		if source != nil {
			s.attempt(attempting, ctx, term, *source)
		}
		<-attempting.Done()
		restart()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.status = admin.Migration{}
}

// attempt retries the migration until it succeeds or ctx is done. leading is the context of the whole term.
func (s *Service) attempt(ctx, leading context.Context, term uint64, source admin.Source) {
	store := s.member.Store
	failure := "" // the previous attempt's error message
	cfg := Config{
		Source: etcdclient.Config{
			Endpoints: source.Endpoints,
			CA:        source.CA,
			Cert:      source.Cert,
			Key:       source.Key,
			User:      source.User,
			Password:  source.Password,
		},
		AcceptAuthBypass: source.AcceptAuthBypass,
		CutOver:          func() bool { return store.Standby().Request.Promote && s.member.Access.Check() == nil },
		Report:           func(status admin.Migration) { s.report(ctx, status, failure) },
	}

	startsOver := false
	for range wait.Backoff(ctx, firstRetry, lastRetry) {
		err := newMigration(cfg).retryWithoutHistory(func(m *migration) error {
			in := &standbyCopy{Member: s.member, term: term, startsOver: startsOver || m.withoutHistory}
			return m.runOnStandby(ctx, leading, in)
		})
		if !store.IsStandby() || ctx.Err() != nil {
			return
		}

		standby.MakeRoom(ctx, s.member.Log, store, err)
		startsOver = !errors.Is(err, errUnavailable) && !errors.Is(err, errLog)

		err = outcome.OneLine(err)
		s.member.Logger.Error(err, "migration has stopped")
		failure = err.Error()
		cfg.Report(admin.Migration{Phase: admin.MigrationChecking})
	}
}

// runOnStandby makes one attempt, and unfreezes the source after a failure unless the cluster may be open.
func (m *migration) runOnStandby(ctx, leading context.Context, in *standbyCopy) error {
	m.in = in
	m.clients = &clientPolicy{checkTLS: in.CheckTLS, users: in.usersOnceOpen}
	if err := in.begin(ctx); err != nil {
		return err
	}

	err := m.fill(ctx)
	if m.client != nil {
		defer m.client.Close()
	}
	if err != nil && in.awaitOutcome(leading) && m.frozen {
		return errors.Join(err, m.unfreeze(ctx))
	}
	return err
}

// report publishes an attempt's status, unless the attempt's ctx is done. The previous attempt's failure stays in the
// status until the current attempt has loaded its snapshot.
func (s *Service) report(ctx context.Context, status admin.Migration, failure string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if status.Phase != s.mu.status.Phase {
		s.member.Logger.Info("migration entered a new phase", "phase", status.Phase, "revision", status.Revision)
	}
	if status.Phase == admin.MigrationChecking || status.Phase == admin.MigrationCopying {
		status.Problem = failure
	}
	if ctx.Err() == nil {
		s.mu.status = status
	}
}
