package restore

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/objectstore"
)

type unreachableStore struct{ objectstore.Store }

func (unreachableStore) List(context.Context, string) ([]objectstore.Object, error) {
	return nil, syscall.ECONNREFUSED
}

// OrEmpty must not create an empty cluster if the backups cannot be listed.
func TestUnreachableIsNotEmpty(t *testing.T) {
	r := catalog.Repository{Store: unreachableStore{}}

	_, err := Into(t.Context(), r, nil, Request{OrEmpty: true})
	if !errors.Is(err, catalog.ErrUnreachable) || !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("Into: error = %v, want ErrUnreachable that wraps ECONNREFUSED", err)
	}
}

// OrEmpty must not create an empty cluster if the location contains data that the restore cannot use.
func TestLocationWithDataIsNotEmpty(t *testing.T) {
	for _, object := range []string{
		"etcd.db",
		"00000000000000c1/data/a-x.db.zst",
		"00000000000000c1/archive/1.chunk",
		"00000000000000c1/backups/a.cbor",
	} {
		store, err := objectstore.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if err := store.PutIfAbsent(t.Context(), object, nil); err != nil {
			t.Fatal(err)
		}

		_, err = Into(t.Context(), catalog.Repository{Store: store}, nil, Request{OrEmpty: true})
		if err == nil || !strings.Contains(err.Error(), object) {
			t.Errorf("Into: error = %v, want an error that mentions %s", err, object)
		}
	}
}
