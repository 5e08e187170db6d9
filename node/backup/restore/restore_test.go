package restore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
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

// Only the checksum in the manifest can tell a snapshot of an unknown layout from a damaged snapshot.
func TestUnknownLayoutIsNotDamage(t *testing.T) {
	store, err := objectstore.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var object bytes.Buffer
	err = format.Keys{}.Encode(&object, func(out io.Writer) error {
		_, err := io.WriteString(out, strings.Repeat("another layout", 10_000))
		return err
	})
	m := format.Manifest{ClusterID: "00000000000000c1", Data: "a-x.db.zst", Bytes: int64(object.Len())}
	if err := errors.Join(err, store.PutIfAbsent(t.Context(), m.DataPath(), object.Bytes())); err != nil {
		t.Fatal(err)
	}

	for want, content := range map[error][]byte{format.ErrUnknownFormat: object.Bytes(), format.ErrDamaged: nil} {
		m.SHA256 = fmt.Sprintf("%x", sha256.Sum256(content))
		_, err := restorer{catalog.Repository{Store: store}}.loadBackup(t.Context(), nil, m)
		if !errors.Is(err, want) {
			t.Errorf("loadBackup: error = %v, want %v", err, want)
		}
	}
}
