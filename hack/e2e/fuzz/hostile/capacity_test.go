package main

import (
	"testing"
)

// TestOnlyLastRowsRemoveKeys holds what store.run relies on: a later row would find no keys.
func TestOnlyLastRowsRemoveKeys(t *testing.T) {
	for _, s := range suites() {
		for _, r := range s.rows[:len(s.rows)-1] {
			if r.removes {
				t.Errorf("%q removes the keys: move it to the end, or into a suite of its own", r.name)
			}
		}
	}
}
