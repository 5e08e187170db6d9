package etcdfile

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"

	"go.etcd.io/bbolt"
)

// checkTrees returns an error unless bbolt reaches a leaf on every path through the buckets that this package reads.
// bbolt follows a cycle of pages until the memory is exhausted, and catchDamage cannot recover from that.
func checkTrees(ctx context.Context, tx *bbolt.Tx, file io.ReaderAt) error {
	c := treeChecker{file: file, pageBytes: int64(tx.DB().Info().PageSize), branches: map[uint64]bool{}}

	// The list of buckets comes first, because it is needed to find the others.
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

// treeChecker reads the headers of nodes, and the children of branches.
type treeChecker struct {
	file      io.ReaderAt
	pageBytes int64 // etcd uses the page size of its machine
	// branches are the pages of the branches that were visited.
	branches map[uint64]bool
}

func (c treeChecker) checkBucket(ctx context.Context, b *bbolt.Bucket) error {
	// A small bucket has no page, but one leaf inside its value. Stats counts its bytes only if it is a leaf.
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

// children returns the pages below a branch, and none for a leaf.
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

// read returns the first bytes of a node.
func (c treeChecker) read(page uint64, size int) ([]byte, error) {
	b := make([]byte, size)
	if _, err := c.file.ReadAt(b, int64(page)*c.pageBytes); err != nil {
		return nil, fmt.Errorf("the database is damaged (read page %d: %w): %w", page, err, ErrInvalid)
	}
	return b, nil
}
