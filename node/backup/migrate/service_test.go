//go:build integration

package migrate_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/go-logr/logr/testr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/migrate"
	"raftsman.dev/node/nodetest"
)

// runningService is a Service whose Run has been called.
type runningService struct {
	*migrate.Service
	t        *testing.T
	returned chan struct{}
}

func startService(t *testing.T, to *target, request admin.MigrateRequest) runningService {
	s := runningService{
		Service:  migrate.NewService(to.Target, request, testr.New(t)),
		t:        t,
		returned: make(chan struct{}),
	}
	go func() {
		defer close(s.returned)
		s.Run(t.Context())
	}()
	t.Cleanup(func() { <-s.returned })
	return s
}

func (s runningService) awaitStatus(what string, holds func(*admin.Migration) bool) {
	s.t.Helper()
	nodetest.Eventually(s.t, what, func() error {
		if status := s.Status(); !holds(status) {
			return fmt.Errorf("the status is %+v", status)
		}
		return nil
	})
}

// awaitFollowing waits until the copy is ready for the cut-over, and has all writes of the source.
func (s runningService) awaitFollowing(source *etcd) {
	s.t.Helper()
	revision := source.revision()
	s.awaitStatus("the copy follows the source", func(status *admin.Migration) bool {
		return status.Phase == admin.MigrationFollowing && status.Revision == revision && status.Problem == ""
	})
}

func (s runningService) awaitReturn() {
	s.t.Helper()
	select {
	case <-s.returned:
	case <-nodetest.Context(s.t).Done():
		s.t.Fatalf("Run has not returned, and the status is %+v", s.Status())
	}
}

// TestServiceFollowsItsRequest: the user corrects a wrong endpoint, and later requests the cut-over.
func TestServiceFollowsItsRequest(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newTarget(t)

	wrong := &admin.Source{Endpoints: []string{"http://" + nodetest.FreeAddress(t)}}
	service := startService(t, to, admin.MigrateRequest{Source: wrong})
	service.awaitStatus("the problem is reported", func(status *admin.Migration) bool {
		return strings.Contains(status.Problem, "no member reports its status")
	})

	corrected := &admin.Source{Endpoints: source.config.Endpoints}
	service.Update(admin.MigrateRequest{Source: corrected})
	if status := service.Status(); status.SourceDigest != corrected.Digest() || status.Problem != "" {
		t.Errorf("the status still describes the wrong source: %+v", status)
	}
	service.awaitFollowing(source)
	source.put("before the request", "v")
	service.awaitFollowing(source)

	service.Update(admin.MigrateRequest{Source: corrected, CutOver: true})
	service.awaitReturn()
	to.wantCopyOf(source)
}

func TestServiceIsCanceled(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, "source")
	to := newTarget(t)
	service := startService(t, to, admin.MigrateRequest{Source: &admin.Source{Endpoints: source.config.Endpoints}})
	service.awaitFollowing(source)

	service.Update(admin.MigrateRequest{})
	service.awaitReturn()
	to.wantNoMember()
	source.wantAlarms()
}
