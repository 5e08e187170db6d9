package kv

import (
	"testing"

	"raftsman.dev/node/kv/memory"
)

// TestBlocksHaveLittleSpareCapacity: the receiver of the blocks bounds its memory by their length.
func TestBlocksHaveLittleSpareCapacity(t *testing.T) {
	length, capacity := 0, 0
	s := mustOpen(t, "s", Options{Engine: memory.New(), OnChange: func(c Changes) {
		for _, b := range c.Blocks {
			length, capacity = length+len(b), capacity+cap(b)
		}
	}})
	defer mustClose(t, s)
	w := &entryBuilder{}
	separated := Op{Put: &PutRequest{Key: []byte("large"), Value: make([]byte, 600)}} // begins a second block
	for i := range 100 {
		mustApply(t, s, []Entry{w.entry(putOf(numbered(i)), separated)})
	}
	if capacity > 2*length {
		t.Fatalf("blocks of %d bytes occupy %d bytes", length, capacity)
	}
}
