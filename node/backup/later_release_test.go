package backup_test

import (
	"context"
	"strings"
	"testing"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/nodetest"
)

// laterSource is a cluster with the version 9.1.
type laterSource struct{ backup.Source }

func (s laterSource) Open(ctx context.Context, earlier []int64) (*backup.Snapshot, error) {
	snapshot, err := s.Source.Open(ctx, earlier)
	if err == nil {
		snapshot.Version = 0x09_01
	}
	return snapshot, err
}

// TestBackupOfALaterRelease: this program does not know the layout that the manifest would name.
func TestBackupOfALaterRelease(t *testing.T) {
	t.Parallel()
	repository := nodetest.NewRepository(t)
	source := laterSource{nodetest.StartCluster(t, nil, "a").BackupSource()}

	_, err := backup.Create(nodetest.Context(t), repository.Repository, backup.Request{Name: "b", Source: source})
	if err == nil || !strings.Contains(err.Error(), "run Raftsman 9.1") {
		t.Error(err)
	}
	if files := repository.Files("*"); len(files) > 0 {
		t.Errorf("it has left %v", files)
	}
}
