package catalogtest

import (
	"context"
	"fmt"
	"io"
	"strings"

	"raftsman.dev/node/backup/objectstore"
)

// ColdError returns the error for an object in cold storage.
func ColdError() error { return fmt.Errorf("in cold storage: %w", objectstore.ErrInaccessible) }

// FaultyStore fails Get, List or Delete with the corresponding error for all names that start with Prefix.
type FaultyStore struct {
	objectstore.Store
	Prefix                  string
	GetErr, ListErr, DelErr error
}

func (s FaultyStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if s.GetErr != nil && strings.HasPrefix(name, s.Prefix) {
		return nil, s.GetErr
	}
	return s.Store.Get(ctx, name)
}

func (s FaultyStore) List(ctx context.Context, dir string) ([]objectstore.Object, error) {
	if s.ListErr != nil && strings.HasPrefix(dir, s.Prefix) {
		return nil, s.ListErr
	}
	return s.Store.List(ctx, dir)
}

func (s FaultyStore) Delete(ctx context.Context, name string) error {
	if s.DelErr != nil && strings.HasPrefix(name, s.Prefix) {
		return s.DelErr
	}
	return s.Store.Delete(ctx, name)
}

// WithColdObjects returns a fixture in which the given objects are listed but cannot be read, as in cold storage.
func (f Fixture) WithColdObjects(objects ...string) Fixture {
	for _, object := range objects {
		f.Store = FaultyStore{Store: f.Store, Prefix: object, GetErr: ColdError()}
	}
	return f
}
