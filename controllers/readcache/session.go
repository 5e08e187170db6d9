package readcache

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/tenancy"
)

// maxWeight bounds what one session reads. A spec can name more than a hundred Secrets, of 1 MiB each.
const maxWeight = tenancy.MaxList / 2

// Session is the reads and writes of one reconcile. Its writes are as safe as if there were no cache: each one calls
// Confirm first, and all later reads of the Cache see its result. A write returns the error of Confirm, or of the
// API server. A Session is not safe for concurrent use.
type Session struct {
	// Reader reads from the API server. Lists are not cached.
	client.Reader

	cache  *Cache
	writer client.Writer
	// unconfirmed are the objects that came from the cache, with only their names and resource versions.
	unconfirmed []client.Object
	// weight is the total weight of all objects that were read.
	weight int64
	// err is the first error of Confirm.
	err error
}

// Session begins a session. live must read from the API server.
func (c *Cache) Session(live client.Reader, writer client.Writer) *Session {
	return &Session{Reader: live, cache: c, writer: writer}
}

// Get reads an object, from the cache if possible. It ignores options, and returns the errors of the API server,
// or tenancy.ErrRefused once the session has read too much.
func (s *Session) Get(ctx context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	if s.weight > maxWeight {
		return tenancy.TooLarge("the set of the cluster's Secrets", maxWeight)
	}

	read := into.DeepCopyObject().(client.Object)
	hit, weight, err := s.cache.get(ctx, s.Reader, key, into)
	s.weight += weight
	if hit {
		read.SetNamespace(key.Namespace)
		read.SetName(key.Name)
		read.SetResourceVersion(versionOf(into, err))
		s.unconfirmed = append(s.unconfirmed, read)
	}
	return err
}

// Confirm checks at the API server that the objects which came from the cache are unchanged. It returns a conflict if
// one has changed, or the error of a read, and from then on always that error. The next session reads such objects from
// the API server.
func (s *Session) Confirm(ctx context.Context) error {
	for _, read := range s.unconfirmed {
		if err := s.compare(ctx, read); err != nil {
			s.cache.Forget(read)
			s.err = cmp.Or(s.err, err)
		}
	}
	s.unconfirmed = nil
	return s.err
}

func (s *Session) compare(ctx context.Context, read client.Object) error {
	key := client.ObjectKeyFromObject(read)
	live := read.DeepCopyObject().(client.Object)
	err := s.Reader.Get(ctx, key, live)
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("read %s again: %w", key, err)
	}

	if versionOf(live, err) != read.GetResourceVersion() {
		return apierrors.NewConflict(schema.GroupResource{Resource: "object"}, key.String(),
			errors.New("it has changed since it was cached"))
	}
	return nil
}

// versionOf returns the resource version that a read has found.
func versionOf(o client.Object, err error) string {
	if apierrors.IsNotFound(err) {
		return absent
	}
	return o.GetResourceVersion()
}

// Create creates an object.
func (s *Session) Create(ctx context.Context, o client.Object, options ...client.CreateOption) error {
	return s.write(ctx, o, func() error { return s.writer.Create(ctx, o, options...) })
}

// Update updates an object.
func (s *Session) Update(ctx context.Context, o client.Object, options ...client.UpdateOption) error {
	return s.write(ctx, o, func() error { return s.writer.Update(ctx, o, options...) })
}

// Patch patches an object.
func (s *Session) Patch(ctx context.Context, o client.Object, p client.Patch, options ...client.PatchOption) error {
	return s.write(ctx, o, func() error { return s.writer.Patch(ctx, o, p, options...) })
}

// Delete deletes an object.
func (s *Session) Delete(ctx context.Context, o client.Object, options ...client.DeleteOption) error {
	return s.write(ctx, o, func() error { return s.writer.Delete(ctx, o, options...) })
}

func (s *Session) write(ctx context.Context, o client.Object, request func() error) error {
	if err := s.Confirm(ctx); err != nil {
		return err
	}

	defer s.cache.Forget(o) // a failed request may have had an effect, too
	return request()
}
