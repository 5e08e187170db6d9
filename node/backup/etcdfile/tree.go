package etcdfile

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"go.etcd.io/bbolt"
)

// checkTrees verifies that every path through the B+trees of the buckets that this package reads ends at a leaf. In a
// damaged file, bbolt would follow a cycle of pages until it runs out of memory, which catchDamage cannot recover from.
func checkTrees(ctx context.Context, tx *bbolt.Tx, file io.ReaderAt) error {
	c := treeChecker{file: file, pageBytes: int64(tx.DB().Info().PageSize), branches: map[uint64]bool{}}

	// Check the bucket list first, because it is needed to find the other buckets.
	if err := c.checkBucket(ctx, tx.Cursor().Bucket()); err != nil {
		return err
	}
	for _, name := range writtenBuckets {
		b := tx.Bucket([]byte(name))
		if b == nil {
			continue
		}
		if err := c.checkBucket(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// treeChecker walks bbolt's trees by reading the node headers and branch elements directly from the file.
type treeChecker struct {
	file      io.ReaderAt
	pageBytes int64 // etcd uses the page size of the machine that it runs on
	// branches holds the page numbers of the branch nodes that have been visited.
	branches map[uint64]bool
}

func (c treeChecker) checkBucket(ctx context.Context, b *bbolt.Bucket) error {
	// A small bucket has no page of its own, but a single leaf that is stored inline. Stats only counts its bytes if
	// the node really is a leaf.
	if b.Root() == 0 {
		if b.Stats().InlineBucketInuse == 0 {
			return fmt.Errorf("the database is damaged (a bucket has no leaf): %w", ErrInvalid)
		}
		return nil
	}

	pending := []uint64{uint64(b.Root())}
	for len(pending) > 0 && ctx.Err() == nil {
		last := len(pending) - 1
		children, err := c.children(pending[last])
		if err != nil {
			return err
		}
		pending = append(pending[:last], children...)
	}
	return ctx.Err()
}

// children returns the child pages of a branch node, or nothing for a leaf.
func (c treeChecker) children(page uint64) ([]uint64, error) {
	header, err := c.read(page, headerBytes)
	if err != nil {
		return nil, err
	}
	flags := binary.LittleEndian.Uint16(header[8:])
	elements := int(binary.LittleEndian.Uint16(header[10:]))

	switch {
	case flags == flagLeaf:
		return nil, nil
	case flags != flagBranch || elements == 0:
		return nil, fmt.Errorf("the database is damaged (page %d is not a node): %w", page, ErrInvalid)
	case c.branches[page]:
		return nil, fmt.Errorf("the database is damaged (page %d has two parents): %w", page, ErrInvalid)
	}
	c.branches[page] = true

	branch, err := c.read(page, headerBytes+elements*elementBytes)
	if err != nil {
		return nil, err
	}
	children := make([]uint64, elements)
	for i := range children {
		element := branch[headerBytes+i*elementBytes:]
		children[i] = binary.LittleEndian.Uint64(element[8:])
	}
	return children, nil
}

// read returns the first size bytes of the node at the given page.
func (c treeChecker) read(page uint64, size int) ([]byte, error) {
	b := make([]byte, size)
	if _, err := c.file.ReadAt(b, int64(page)*c.pageBytes); err != nil {
		return nil, fmt.Errorf("the database is damaged (read page %d: %w): %w", page, err, ErrInvalid)
	}
	return b, nil
}
