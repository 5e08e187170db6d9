package etcdfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"math"
)

// Constants of bbolt's format; see the package documentation.
const (
	pageBytes    = 4096
	headerBytes  = 16
	elementBytes = 16
	metaPages    = 2

	flagBranch = 1
	flagLeaf   = 2
	flagMeta   = 4
	flagBucket = 1 // of an element
)

const (
	// leafBytes is the size at which a leaf ends. Large leaves keep their unused rests small. etcd splits a leaf when it changes it.
	leafBytes = 128 << 10
	// fanOut is the largest number of children of a branch. So many revisions fit into one page.
	fanOut = 100
)

// record is a key and its value in a bucket.
type record struct{ key, value []byte }

// extent is the size of the records of a bucket.
type extent struct {
	bytes      int64 // in leaves
	longestKey int64
}

func (e *extent) add(r record) {
	e.bytes += int64(elementBytes + len(r.key) + len(r.value))
	e.longestKey = max(e.longestKey, int64(len(r.key)))
}

// maxPages returns how many pages a tree of these records takes at most, in any order.
func (e extent) maxPages() int64 {
	nodes := e.bytes/leafBytes + 1
	pages := (e.bytes + nodes*(headerBytes+pageBytes-1)) / pageBytes
	for nodes > 1 {
		nodes = divideUp(nodes, fanOut)
		pages += nodes * divideUp(headerBytes+fanOut*(elementBytes+e.longestKey), pageBytes)
	}
	return pages
}

func divideUp(a, b int64) int64 { return (a + b - 1) / b }

// node is a leaf or a branch that is being filled.
type node struct {
	elements []element
	data     []byte // the keys and values, one after the other
}

type element struct {
	keyBytes, valueBytes int
	child                int64 // page, in a branch
}

func (n *node) add(r record, child int64) {
	n.elements = append(n.elements, element{len(r.key), len(r.value), child})
	n.data = append(append(n.data, r.key...), r.value...)
}

func (n *node) bytes() int { return len(n.elements)*elementBytes + len(n.data) }

// appendElements appends the elements in the form of a leaf with the given flags for each, or of a branch.
func (n *node) appendElements(b []byte, branch bool, flags uint32) []byte {
	le, offset := binary.LittleEndian, len(n.elements)*elementBytes
	for _, e := range n.elements {
		if branch {
			b = le.AppendUint64(le.AppendUint32(le.AppendUint32(b, uint32(offset)), uint32(e.keyBytes)), uint64(e.child))
		} else {
			b = le.AppendUint32(le.AppendUint32(le.AppendUint32(le.AppendUint32(b, flags), uint32(offset)), uint32(e.keyBytes)), uint32(e.valueBytes))
		}
		offset += e.keyBytes + e.valueBytes - elementBytes
	}
	return b
}

// pageWriter writes the pages of a database in order. After an error it writes nothing.
type pageWriter struct {
	out  io.Writer
	next int64 // number of the next page
	err  error
}

// write writes the parts one after the other, and fills their last page with zeros.
func (w *pageWriter) write(parts ...[]byte) {
	size := int64(0)
	for _, part := range parts {
		size += int64(len(part))
	}
	pages := divideUp(size, pageBytes)
	for _, part := range append(parts, make([]byte, pages*pageBytes-size)) {
		if w.err == nil {
			_, w.err = w.out.Write(part)
		}
	}
	w.next += pages
}

// header returns the header of the next page, which begins a node with size bytes after the header.
func (w *pageWriter) header(flags uint16, elements, size int) []byte {
	le, further := binary.LittleEndian, divideUp(int64(headerBytes+size), pageBytes)-1
	return le.AppendUint32(le.AppendUint16(le.AppendUint16(le.AppendUint64(nil, uint64(w.next)), flags), uint16(elements)), uint32(further))
}

// writeMeta writes both meta pages of a database whose root is its last page.
func (w *pageWriter) writeMeta(pages int64) {
	const magic, version, noFreeList = 0xED0CDAED, 2, math.MaxUint64
	for _, transaction := range []uint64{2, 1} {
		var b []byte
		for _, field := range []uint32{magic, version, pageBytes, 0} {
			b = binary.LittleEndian.AppendUint32(b, field)
		}
		for _, field := range []uint64{uint64(pages - 1), 0, noFreeList, uint64(pages), transaction} {
			b = binary.LittleEndian.AppendUint64(b, field)
		}
		sum := fnv.New64a()
		_, _ = sum.Write(b) // never fails
		w.write(w.header(flagMeta, 0, len(b)), binary.LittleEndian.AppendUint64(b, sum.Sum64()))
	}
}

// child is a written node: its first key and its first page.
type child struct {
	key  []byte
	page int64
}

// writeNode writes a node and empties it.
func (w *pageWriter) writeNode(n *node, kind uint16, elementFlags uint32) child {
	c := child{page: w.next}
	if len(n.elements) > 0 {
		c.key = bytes.Clone(n.data[:n.elements[0].keyBytes])
	}
	w.write(n.appendElements(w.header(kind, len(n.elements), n.bytes()), kind == flagBranch, elementFlags), n.data)
	n.elements, n.data = n.elements[:0], n.data[:0]
	return c
}

// writeTree writes the records that each passes to its argument, which must have ascending keys. It returns the page of the root.
func (w *pageWriter) writeTree(each func(add func(record) error) error) (root int64, err error) {
	var n node
	var level []child
	err = each(func(r record) error {
		if n.add(r, 0); n.bytes() >= leafBytes {
			level = append(level, w.writeNode(&n, flagLeaf, 0))
		}
		return w.err
	})
	if err != nil {
		return 0, err
	}
	if len(n.elements) > 0 || len(level) == 0 {
		level = append(level, w.writeNode(&n, flagLeaf, 0))
	}
	for len(level) > 1 {
		level = w.writeBranches(level)
	}
	return level[0].page, w.err
}

// writeBranches writes the parents of at least two nodes. They get equal shares, because bbolt panics when it rebalances below
// a branch with only one child.
func (w *pageWriter) writeBranches(children []child) (parents []child) {
	var n node
	count := int(divideUp(int64(len(children)), fanOut))
	for i := range count {
		for _, c := range children[i*len(children)/count : (i+1)*len(children)/count] {
			n.add(record{key: c.key}, c.page)
		}
		parents = append(parents, w.writeNode(&n, flagBranch, 0))
	}
	return parents
}

// writeRoot writes free pages, and the list of buckets as the last of all pages. buckets must be sorted by name and fit into a page.
func (w *pageWriter) writeRoot(buckets []child, pages int64) error {
	if w.next >= pages {
		return fmt.Errorf("the buckets of the snapshot take %d pages, but only %d were planned", w.next+1, pages)
	}
	for free := make([]byte, pageBytes); w.next < pages-1 && w.err == nil; {
		w.write(free)
	}
	var n node
	for _, b := range buckets {
		n.add(record{b.key, binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(b.page)), 0)}, 0)
	}
	w.writeNode(&n, flagLeaf, flagBucket)
	return w.err
}
