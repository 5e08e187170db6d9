package backup

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"raftsman.dev/node/backup/objectstore"
)

type unreachableStore struct{ objectstore.Store }

func (unreachableStore) List(context.Context, string) ([]objectstore.Object, error) {
	return nil, syscall.ECONNREFUSED
}

// TestUnreachableIsNotEmpty: a restore that may begin empty loads nothing while it cannot list the backups.
func TestUnreachableIsNotEmpty(t *testing.T) {
	r := Repository{Store: unreachableStore{newFixture(t).Store}}

	_, err := r.RestoreInto(t.Context(), nil, Restore{OrEmpty: true})
	if !errors.Is(err, ErrUnreachable) || !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want ErrUnreachable with its cause", err)
	}
}
