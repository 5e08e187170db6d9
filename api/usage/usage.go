// Package usage is the contract of a gRPC method that a member serves in addition to etcd's: it answers which
// prefixes fill the store. The method reveals the names of keys, so it needs the role root.
//
// It takes one Request and streams Messages. Each is JSON in a google.protobuf.BytesValue.
package usage

import "fmt"

// The names of the method.
const (
	Service    = "raftsman.Maintenance"
	Method     = "Usage"
	FullMethod = "/" + Service + "/" + Method
)

// The bounds of a Request.
const (
	MaxDepth = 8
	MaxTop   = 100
	// MaxPrefixBytes is the length at which a prefix is cut. Keys that are equal up to there count as one prefix.
	MaxPrefixBytes = 256
)

// Request selects the keys, and the shape of the tree.
type Request struct {
	// Prefix selects the keys that begin with it; empty selects all.
	Prefix []byte `json:"prefix,omitempty"`
	// Separator is the one byte that ends a level of a key.
	Separator string `json:"separator"`
	// Depth is the number of levels below Prefix, from 1 to MaxDepth.
	Depth int `json:"depth"`
	// Top is the greatest number of children of a Node, from 1 to MaxTop.
	Top int `json:"top"`
}

// Validate returns an error that names the first field outside its bounds.
func (r Request) Validate() error {
	switch {
	case len(r.Prefix) >= MaxPrefixBytes:
		return fmt.Errorf("the prefix has %d bytes: it must be shorter than %d bytes", len(r.Prefix), MaxPrefixBytes)
	case len(r.Separator) != 1:
		return fmt.Errorf("the separator has %d bytes: use one ASCII character", len(r.Separator))
	case r.Depth < 1 || r.Depth > MaxDepth:
		return fmt.Errorf("the depth is %d: use 1 to %d", r.Depth, MaxDepth)
	case r.Top < 1 || r.Top > MaxTop:
		return fmt.Errorf("top is %d: use 1 to %d", r.Top, MaxTop)
	}
	return nil
}

// Message is one message of the stream: progress about once per second, and at last the result.
type Message struct {
	// Scanned counts the steps of the scan so far, about one for each version of a key and each pass.
	Scanned int64   `json:"scanned,omitempty"`
	Result  *Result `json:"result,omitempty"`
}

// Result describes one member's store at one revision.
type Result struct {
	Revision int64 `json:"revision"`
	// Compacted is the oldest revision that can be read; 0 before the first compaction.
	Compacted int64 `json:"compacted,omitempty"`
	// DiskBytes is the size of the whole store on the member's disk, after compression.
	DiskBytes int64 `json:"diskBytes"`
	Root      Node  `json:"root"`
}

// Node is a prefix. Its size is exact, and includes all keys below it, also those that no child shows.
type Node struct {
	// Prefix has the escapes of a Go string for backslashes, quotes, and bytes that are not printable.
	Prefix string `json:"prefix"`
	Size
	// Children are the largest prefixes of the next level, by Size.Total, the largest first.
	Children []Node `json:"children,omitempty"`
}

// Size counts keys and their history. Bytes counts keys and values, before compression.
type Size struct {
	Keys  int64 `json:"keys"`
	Bytes int64 `json:"bytes"`
	// Versions and HistoryBytes count what a compaction at the newest revision would remove: replaced versions, deleted
	// versions, and the records of deletions.
	Versions     int64 `json:"versions"`
	HistoryBytes int64 `json:"historyBytes"`
}

// Total returns the bytes of the keys and of their history.
func (s Size) Total() int64 { return s.Bytes + s.HistoryBytes }

// Add adds another size.
func (s *Size) Add(other Size) {
	s.Keys += other.Keys
	s.Bytes += other.Bytes
	s.Versions += other.Versions
	s.HistoryBytes += other.HistoryBytes
}

// Rest returns the size of the keys below the prefix that no child shows.
func (n Node) Rest() Size {
	var shown Size
	for _, child := range n.Children {
		shown.Add(child.Size)
	}

	return Size{
		Keys:         n.Keys - shown.Keys,
		Bytes:        n.Bytes - shown.Bytes,
		Versions:     n.Versions - shown.Versions,
		HistoryBytes: n.HistoryBytes - shown.HistoryBytes,
	}
}
