package etcdfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"slices"
)

// This file writes a bbolt database as a stream, which the bbolt library cannot do. Each bucket is a B+tree that is
// built bottom-up from sorted records: first all leaves, then each level of branches, and the root last.
//
// A node takes one or more consecutive pages. It consists of a header, one fixed-size "element" for each record or
// child, and then the keys and values to which the elements point.
//
// The meta pages at the start of the file must specify the file's size and its root page before the trees are written.
// The size is therefore an upper bound that is computed in advance (extent.maxPages), and the root goes on the last
// page, after any unused pages.

// Constants of bbolt's file format.
const (
	pageBytes    = 4096
	headerBytes  = 16
	elementBytes = 16
	metaPages    = 2
	metaMagic    = 0xED0CDAED

	flagBranch = 1
	flagLeaf   = 2
	flagMeta   = 4
	flagBucket = 1 // an element flag, unlike the page flags above
)

const (
	// leafBytes is the size at which a leaf is written. Large leaves waste less space on partly filled pages. etcd
	// splits a leaf when it modifies it.
	leafBytes = 128 << 10
	// fanOut is the maximum number of children of a branch. This many revision keys fit into one page.
	fanOut = 100
)

// record is a key and its value in a bucket.
type record struct{ key, value []byte }

// extent accumulates the sizes of a bucket's records.
type extent struct {
	bytes         int64 // total size in the leaves
	longestKey    int64
	largestRecord int64
}

func (e *extent) add(r record) {
	e.addSized(len(r.key), len(r.value))
}

// addSized is like add, for a record of which only the sizes are known.
func (e *extent) addSized(keyBytes, valueBytes int) {
	size := int64(elementBytes + keyBytes + valueBytes)
	e.bytes += size
	e.longestKey = max(e.longestKey, int64(keyBytes))
	e.largestRecord = max(e.largestRecord, size)
}

// maxPages returns an upper bound for the number of pages in a tree of these records, regardless of their order.
func (e extent) maxPages() int64 {
	// Every leaf except the last holds at least leafBytes. Each leaf adds a header, and may waste almost a full page.
	nodes := e.bytes/leafBytes + 1
	pages := (e.bytes + nodes*(headerBytes+pageBytes-1)) / pageBytes

	// Add the levels of branches, assuming that each branch is full of the longest key.
	branchPages := divideUp(headerBytes+fanOut*(elementBytes+e.longestKey), pageBytes)
	for nodes > 1 {
		nodes = divideUp(nodes, fanOut)
		pages += nodes * branchPages
	}
	return pages
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }

// node is a leaf or a branch that is being filled.
type node struct {
	elements []element
	data     []byte // the concatenated keys and values
}

type element struct {
	keyBytes, valueBytes int
	child                int64 // the child's page, only in a branch
}

func (n *node) add(r record, child int64) {
	n.elements = append(n.elements, element{keyBytes: len(r.key), valueBytes: len(r.value), child: child})
	n.data = append(n.data, r.key...)
	n.data = append(n.data, r.value...)
}

func (n *node) bytes() int { return len(n.elements)*elementBytes + len(n.data) }

// appendElements appends the node's element headers to b, in branch or leaf format. flags applies to each leaf element.
func (n *node) appendElements(b []byte, branch bool, flags uint32) []byte {
	offset := len(n.elements) * elementBytes // from an element to its key
	for _, e := range n.elements {
		if branch {
			b = binary.LittleEndian.AppendUint32(b, uint32(offset))
			b = binary.LittleEndian.AppendUint32(b, uint32(e.keyBytes))
			b = binary.LittleEndian.AppendUint64(b, uint64(e.child))
		} else {
			b = binary.LittleEndian.AppendUint32(b, flags)
			b = binary.LittleEndian.AppendUint32(b, uint32(offset))
			b = binary.LittleEndian.AppendUint32(b, uint32(e.keyBytes))
			b = binary.LittleEndian.AppendUint32(b, uint32(e.valueBytes))
		}
		// The next element starts elementBytes later, and its key starts after this element's key and value.
		offset += e.keyBytes + e.valueBytes - elementBytes
	}
	return b
}

// pageWriter writes a database's pages sequentially. After an error, it writes nothing more.
type pageWriter struct {
	out  io.Writer
	next int64 // number of the next page
	err  error
}

// write writes the parts consecutively, and pads the last page with zeros.
func (w *pageWriter) write(parts ...[]byte) {
	var size int64
	for _, part := range parts {
		size += int64(len(part))
	}
	pages := divideUp(size, pageBytes)
	padding := make([]byte, pages*pageBytes-size)

	for _, part := range append(parts, padding) {
		if w.err == nil {
			_, w.err = w.out.Write(part)
		}
	}
	w.next += pages
}

// header returns the page header for the next node, whose content takes size bytes.
func (w *pageWriter) header(flags uint16, elements, size int) []byte {
	furtherPages := divideUp(int64(headerBytes+size), pageBytes) - 1

	b := binary.LittleEndian.AppendUint64(nil, uint64(w.next))
	b = binary.LittleEndian.AppendUint16(b, flags)
	b = binary.LittleEndian.AppendUint16(b, uint16(elements))
	return binary.LittleEndian.AppendUint32(b, uint32(furtherPages))
}

// writeMeta writes both meta pages for a database with the given number of pages, whose root is on the last page.
func (w *pageWriter) writeMeta(pages int64) {
	for _, transaction := range []uint64{2, 1} {
		meta := encodeMeta(pages, transaction)
		w.write(w.header(flagMeta, 0, len(meta)), meta)
	}
}

// encodeMeta returns the content of a meta page, without the page header.
func encodeMeta(pages int64, transaction uint64) []byte {
	const (
		version    = 2
		noFreeList = math.MaxUint64
	)

	b := binary.LittleEndian.AppendUint32(nil, metaMagic)
	b = binary.LittleEndian.AppendUint32(b, version)
	b = binary.LittleEndian.AppendUint32(b, pageBytes)
	b = binary.LittleEndian.AppendUint32(b, 0) // flags
	b = appendBucket(b, pages-1)
	b = binary.LittleEndian.AppendUint64(b, noFreeList)
	b = binary.LittleEndian.AppendUint64(b, uint64(pages))
	b = binary.LittleEndian.AppendUint64(b, transaction)

	sum := fnv.New64a()
	_, _ = sum.Write(b) // never fails
	return binary.LittleEndian.AppendUint64(b, sum.Sum64())
}

// appendBucket appends a bucket's value, which consists of its root page and a sequence number that etcd does not use.
func appendBucket(b []byte, root int64) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(root))
	return binary.LittleEndian.AppendUint64(b, 0)
}

// child refers to a node that has been written, by its first key and its first page.
type child struct {
	key  []byte
	page int64
}

// writeNode writes n, and resets it for reuse.
func (w *pageWriter) writeNode(n *node, kind uint16, elementFlags uint32) child {
	c := child{page: w.next}
	if len(n.elements) > 0 {
		c.key = bytes.Clone(n.data[:n.elements[0].keyBytes])
	}

	head := w.header(kind, len(n.elements), n.bytes())
	head = n.appendElements(head, kind == flagBranch, elementFlags)
	w.write(head, n.data)

	n.elements = n.elements[:0]
	n.data = n.data[:0]
	return c
}

// writeTree writes a tree with the records that each passes to add, in ascending key order. It returns the root's page.
func (w *pageWriter) writeTree(each func(add func(record) error) error) (root int64, err error) {
	var leaf node
	var level []child
	err = each(func(r record) error {
		leaf.add(r, 0)
		if leaf.bytes() >= leafBytes {
			level = append(level, w.writeNode(&leaf, flagLeaf, 0))
		}
		return w.err
	})
	if err != nil {
		return 0, err
	}
	if len(leaf.elements) > 0 || len(level) == 0 { // an empty bucket has one empty leaf
		level = append(level, w.writeNode(&leaf, flagLeaf, 0))
	}

	for len(level) > 1 {
		level = w.writeBranches(level)
	}
	return level[0].page, w.err
}

// writeBranches writes the parent nodes for at least two children. It distributes the children evenly, because bbolt
// panics when it rebalances below a branch that has only one child.
func (w *pageWriter) writeBranches(children []child) (parents []child) {
	var branch node
	count := int(divideUp(int64(len(children)), fanOut))
	for i := range count {
		first := i * len(children) / count
		end := (i + 1) * len(children) / count
		for _, c := range children[first:end] {
			branch.add(record{key: c.key}, c.page)
		}
		parents = append(parents, w.writeNode(&branch, flagBranch, 0))
	}
	return parents
}

// writeRoot pads the file with free pages, and writes the bucket list on the last page. The list must fit into one
// page.
func (w *pageWriter) writeRoot(buckets []child, pages int64) error {
	if w.next >= pages {
		return fmt.Errorf("the buckets of the snapshot take %d pages, but only %d were planned", w.next+1, pages)
	}

	free := make([]byte, pageBytes)
	for w.next < pages-1 && w.err == nil {
		w.write(free)
	}

	var root node
	byName := func(a, b child) int { return bytes.Compare(a.key, b.key) }
	for _, b := range slices.SortedFunc(slices.Values(buckets), byName) {
		root.add(record{key: b.key, value: appendBucket(nil, b.page)}, 0)
	}
	w.writeNode(&root, flagLeaf, flagBucket)
	return w.err
}
