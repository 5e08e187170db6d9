package catalog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/store/kv"
)

// ReadManifest reads and verifies one manifest. If the error wraps format.ErrUntrusted, the result still contains the
// unverified name, snapshot name, ancestors and signer. For other errors, see Read.
func (r Repository) ReadManifest(ctx context.Context, cluster, name string) (m format.Manifest, err error) {
	err = r.Read(ctx, format.ManifestPath(cluster, name), func(in io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(in, format.MaxManifestBytes))
		if err != nil {
			return err
		}

		decoded, err := r.Keys.DecodeManifest(text, cluster, name)
		if !errors.Is(err, format.ErrDamaged) {
			m = decoded
		}
		return err
	})
	return m, err
}

// PutDelta encodes the draft and uploads it to the given cluster and branch. A draft is a delta that is not encoded
// yet. previous is the delta that the draft continues, or nil.
//
// PutDelta returns an error if an encryption recipient is invalid or the object store fails. Uploading the same delta
// twice is not an error.
func (r Repository) PutDelta(
	ctx context.Context, cluster string, branch int, previous *format.Delta, draft *format.Draft,
) (format.Delta, error) {
	d, object, err := r.Keys.EncodeDelta(cluster, branch, previous, draft)
	if err != nil {
		return format.Delta{}, err
	}

	// The name contains the checksum, so an existing object has the same content.
	err = r.Store.PutIfAbsent(ctx, d.Path, object)
	if err != nil && !errors.Is(err, objectstore.ErrExists) {
		return format.Delta{}, err
	}
	return d, nil
}

// Fetch downloads a whole delta and verifies its checksum, so that no part of a damaged delta is ever used. For errors,
// see Read.
func (r Repository) Fetch(ctx context.Context, d format.Delta) (fetched format.FetchedDelta, err error) {
	err = r.Read(ctx, d.Path, func(in io.Reader) error {
		// Preallocate the buffer, because growing it would double the memory usage. Limit the allocation, because the
		// size in the name may be forged.
		object := bytes.NewBuffer(make([]byte, 0, min(d.Bytes, ReadAheadBytes)+bytes.MinRead))
		_, err := object.ReadFrom(io.LimitReader(in, min(int64(d.Bytes)+1, format.MaxDeltaBytes)))
		if err != nil {
			return err
		}
		fetched, err = format.SplitDelta(d, object.Bytes())
		return err
	})
	return fetched, err
}

// ReadHeader downloads the delta and returns its header.
func (r Repository) ReadHeader(ctx context.Context, d format.Delta) (header format.DeltaHeader, err error) {
	fetched, err := r.Fetch(ctx, d)
	if err != nil {
		return format.DeltaHeader{}, err
	}
	err = r.OpenDelta(fetched, func(h format.DeltaHeader, _ iter.Seq2[kv.KeyValue, error]) error {
		header = h
		return nil
	})
	return header, err
}

// OpenDelta decodes the delta and passes its content to visit. Errors include the object's URL.
func (r Repository) OpenDelta(f format.FetchedDelta, visit format.DeltaVisitor) error {
	if err := r.Keys.OpenDelta(f, visit); err != nil {
		return fmt.Errorf("%s: %w", r.URL(f.Path), err)
	}
	return nil
}

// ReadAheadBytes limits the total size of the deltas that a replay or a check holds in memory. A single larger delta
// may exceed the limit.
const ReadAheadBytes = 12 << 20

// FetchAll downloads the deltas and yields them in order, each with its download error. It reads ahead by up to
// ParallelReads deltas and ReadAheadBytes.
func (r Repository) FetchAll(ctx context.Context, deltas []format.Delta) iter.Seq2[format.FetchedDelta, error] {
	type result struct {
		fetched format.FetchedDelta
		err     error
	}

	return func(yield func(format.FetchedDelta, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		results := make([]chan result, len(deltas))
		start := func(i int) {
			results[i] = make(chan result, 1)
			go func() {
				fetched, err := r.Fetch(ctx, deltas[i])
				fetched.Delta = deltas[i]
				results[i] <- result{fetched: fetched, err: cmp.Or(err, ctx.Err())}
			}()
		}

		// started is the number of downloads that have been started. held is the size of the deltas that have been
		// started but not yet consumed.
		started, held := 0, int64(0)
		for i, d := range deltas {
			// Start as many downloads as the limits allow. Delta i is always started, however large it is.
			for ; started < min(i+ParallelReads, len(deltas)); started++ {
				size := int64(deltas[started].Bytes)
				if started > i && held+size > ReadAheadBytes {
					break
				}
				held += size
				start(started)
			}

			if next := <-results[i]; !yield(next.fetched, next.err) {
				return
			}
			held -= int64(d.Bytes)
		}
	}
}
