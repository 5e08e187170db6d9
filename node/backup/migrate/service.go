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

// A failed attempt is repeated after firstRetry. The pause doubles up to lastRetry, because each attempt loads the
// source.
const (
	firstRetry = 2 * time.Second
	lastRetry  = 5 * time.Minute
)

// Service runs the migration that the operator requests, until it has finished or is canceled. It is safe for
// concurrent use.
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
	s.mu.request = request
	s.mu.status = admin.Migration{Phase: admin.MigrationChecking}
	s.mu.restart = func() {}
	return s
}

// Update replaces the request. A request with another source restarts the migration, and one without a source cancels
// it.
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
	status.ClusterID = s.target.Cluster.String()
	status.SourceDigest = s.mu.request.Source.Digest()
	status.CutOver = s.mu.request.CutOver
	return &status
}

// Run returns when the migration has finished or is canceled, or when ctx ends.
func (s *Service) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if s.runRequest(ctx) {
			return
		}
	}
}

// runRequest migrates the source of the current request. done is false if Update has replaced it, or ctx has ended.
func (s *Service) runRequest(ctx context.Context) (done bool) {
	ctx, restart := context.WithCancel(ctx)
	defer restart()

	s.mu.Lock()
	source := s.mu.request.Source
	s.mu.restart = restart
	s.mu.Unlock()

	if source == nil { // the migration is canceled
		return true
	}
	return s.attempt(ctx, *source)
}

// attempt repeats the migration until it succeeds or ctx ends.
func (s *Service) attempt(ctx context.Context, source admin.Source) (done bool) {
	failure := "" // of the previous attempt
	cfg := Config{
		Source: etcdclient.Config{
			Endpoints: source.Endpoints,
			CA:        source.CA,
			Cert:      source.Cert,
			Key:       source.Key,
			User:      source.User,
			Password:  source.Password,
		},
		Target:           s.target,
		AcceptAuthBypass: source.AcceptAuthBypass,
		CutOver:          func() bool { return s.Status().CutOver },
		Report:           func(status admin.Migration) { s.report(ctx, status, failure) },
	}

	for retry := firstRetry; ctx.Err() == nil; retry = min(2*retry, lastRetry) {
		revision, err := Run(ctx, cfg)
		if err == nil || errors.Is(err, datadir.ErrImported) {
			s.log.Info("migration is complete, and the source is frozen", "revision", revision)
			return true
		}

		err = outcome.OneLine(err)
		s.log.Error(err, "migration has stopped")
		failure = err.Error()
		cfg.Report(admin.Migration{Phase: admin.MigrationChecking})
		_ = wait.Sleep(ctx, retry) // the loop checks ctx
	}
	return false
}

// report publishes the state of an attempt, unless its ctx has ended. The failure of the previous attempt stays in the
// status until this one has loaded its snapshot.
func (s *Service) report(ctx context.Context, status admin.Migration, failure string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if status.Phase != s.mu.status.Phase {
		s.log.Info("migration entered a new phase", "phase", status.Phase, "revision", status.Revision)
	}
	if status.Phase == admin.MigrationChecking || status.Phase == admin.MigrationCopying {
		status.Problem = failure
	}
	if ctx.Err() == nil {
		s.mu.status = status
	}
}
