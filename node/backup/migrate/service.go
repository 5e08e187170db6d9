package migrate

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/replication/wait"
)

// A failed attempt is repeated after firstRetry. The pause doubles up to lastRetry, because each attempt loads the source.
const (
	firstRetry = 2 * time.Second
	lastRetry  = 5 * time.Minute
)

// Service runs the migration that the operator requests, until it has finished or is canceled. It is safe for concurrent use.
type Service struct {
	target newcluster.Target
	log    logr.Logger

	mu struct {
		sync.Mutex
		request admin.MigrateRequest
		status  admin.Migration
		restart context.CancelFunc // ends the attempts with the current source
	}
}

// NewService returns the service for a request with a source.
func NewService(target newcluster.Target, request admin.MigrateRequest, log logr.Logger) *Service {
	s := &Service{target: target, log: log}
	s.mu.request, s.mu.restart, s.mu.status.Phase = request, func() {}, admin.MigrationChecking
	return s
}

// Update replaces the request. Another source begins the migration again, and none cancels it.
func (s *Service) Update(request admin.MigrateRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if request.Source.Digest() != s.mu.request.Source.Digest() {
		s.mu.restart()
		s.mu.status = admin.Migration{Phase: admin.MigrationChecking}
	}
	s.mu.request = request
}

// Status returns the state of the migration.
func (s *Service) Status() *admin.Migration {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.mu.status
	status.ClusterID, status.SourceDigest, status.CutOver = s.target.Cluster.String(), s.mu.request.Source.Digest(), s.mu.request.CutOver
	return &status
}

// Run returns when the migration has finished or is canceled, or when ctx ends.
func (s *Service) Run(ctx context.Context) {
	for done := false; !done && ctx.Err() == nil; {
		attempts, restart := context.WithCancel(ctx)
		s.mu.Lock()
		source := s.mu.request.Source
		s.mu.restart = restart
		s.mu.Unlock()
		done = source == nil || s.attempt(attempts, etcdclient.Config(*source))
		restart()
	}
}

// attempt repeats the migration until it succeeds or ctx ends.
func (s *Service) attempt(ctx context.Context, source etcdclient.Config) (done bool) {
	failure := "" // stays in the status until the next attempt has come further
	cfg := Config{Source: source, Target: s.target, CutOver: func() bool { return s.Status().CutOver }}
	cfg.Report = func(status admin.Migration) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if status.Phase != s.mu.status.Phase {
			s.log.Info("migration enters a phase", "phase", status.Phase, "revision", status.Revision)
		}
		if status.Phase == admin.MigrationChecking || status.Phase == admin.MigrationCopying {
			status.Problem = failure
		}
		if ctx.Err() == nil {
			s.mu.status = status
		}
	}
	for retry := firstRetry; ctx.Err() == nil; retry = min(2*retry, lastRetry) {
		revision, err := Run(ctx, cfg)
		if err == nil || errors.Is(err, datadir.ErrImported) {
			s.log.Info("migration is complete, and the source is frozen", "revision", revision)
			return true
		}
		failure = outcome.OneLine(err).Error()
		s.log.Error(outcome.OneLine(err), "migration has stopped")
		cfg.Report(admin.Migration{Phase: admin.MigrationChecking})
		_ = wait.Sleep(ctx, retry)
	}
	return false
}
