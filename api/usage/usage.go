// Package usage defines a gRPC method that members serve in addition to etcd's API. Like du for a file system, it
// reports which key prefixes take up the most space in the store. The method reveals key names, so it requires the root
// role.
//
// The method takes one Request and streams Messages. Each is encoded as JSON in a google.protobuf.BytesValue.
package usage

import "fmt"

// The names of the method.
const (
	Service    = "raftsman.Maintenance"
	Method     = "Usage"
	FullMethod = "/" + Service + "/" + Method
)

// The limits for a Request.
const (
	MaxDepth = 8
	MaxTop   = 100
	// MaxPrefixBytes is the length at which prefixes are truncated. Keys that are equal up to that length count as one
	// prefix.
	MaxPrefixBytes = 256
)

// Request selects the keys to scan and the shape of the resulting prefix tree.
type Request struct {
	// Prefix selects the keys that begin with it. An empty prefix selects all keys.
	Prefix []byte `json:"prefix,omitempty"`
	// Separator is the single byte that separates the levels of a key, such as "/".
	Separator string `json:"separator"`
	// Depth is the number of levels below Prefix, from 1 to MaxDepth.
	Depth int `json:"depth"`
	// Top is the maximum number of children per Node, from 1 to MaxTop.
	Top int `json:"top"`
}

// Validate returns an error for the first field that is out of range.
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

// Message is one message in the response stream. The member sends progress about once per second, and the result in the
// last message.
type Message struct {
	// Scanned counts the scan's steps so far, which is roughly one per key version and pass.
	Scanned int64   `json:"scanned,omitempty"`
	Result  *Result `json:"result,omitempty"`
}

// Result describes one member's store at one revision.
type Result struct {
	Revision int64 `json:"revision"`
	// Compacted is the oldest readable revision, or 0 before the first compaction.
	Compacted int64 `json:"compacted,omitempty"`
	// DiskBytes is the size of the whole store on the member's disk, after compression.
	DiskBytes int64 `json:"diskBytes"`
	Root      Node  `json:"root"`
}

// Node is one prefix in the tree. Its size is exact and includes all keys with that prefix, even keys that are not
// under any of its Children.
type Node struct {
	// Prefix is escaped like a Go string, with escapes for backslashes, quotes and non-printable bytes.
	Prefix string `json:"prefix"`
	Size
	// Children are the largest prefixes at the next level, in descending order of Size.Total.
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

// Rest returns the size of the keys under n that are not under any of its Children.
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
