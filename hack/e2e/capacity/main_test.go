package main

import (
	"errors"
	"io"
	"testing"
)

func TestJudge(t *testing.T) {
	refused := errors.New("refused")
	tests := []struct {
		name     string
		etcd     result
		raftsman result
		passes   bool
	}{
		{"as much as etcd", result{200, refused}, result{200, nil}, true},
		{"less than etcd", result{200, refused}, result{100, refused}, false},
		{"etcd serves nothing", result{0, refused}, result{100, nil}, false},
	}

	for _, test := range tests {
		err := judge(io.Discard, []line{{"row", 256, test.etcd, test.raftsman}})
		if (err == nil) != test.passes {
			t.Errorf("%s: got %v", test.name, err)
		}
	}
}

// TestOnlyLastRowsRemoveKeys holds what climb relies on: a later row would find no keys, and fail on both systems.
func TestOnlyLastRowsRemoveKeys(t *testing.T) {
	for _, s := range suites() {
		for _, r := range s.rows[:len(s.rows)-1] {
			if r.removes {
				t.Errorf("%q removes the keys: move it to the end, or into a suite of its own", r.name)
			}
		}
	}
}
